package advice

// RunningJob is a job that a process is running.
type RunningJob struct {
	ID    string `json:"job"`
	Actor string `json:"actor"` // who runs it, as user@host
}

// String returns "job ID (run by user@host)".
func (j RunningJob) String() string { return "job " + j.ID + " (run by " + j.Actor + ")" }
