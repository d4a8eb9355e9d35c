package render

import (
	"testing"
	"time"

	"ebb/internal/golden"
	"ebb/internal/pdhealth"
	"ebb/internal/ui"
)

func TestPDHealth(t *testing.T) {
	report := pdhealth.Judge([]pdhealth.Member{
		{
			Name:     "pd-1",
			Endpoint: "https://10.0.1.1:2379",
			State:    pdhealth.Up,
			Write:    12_345 * time.Microsecond,
			Size:     40 << 20,
		},
		{
			Name:     "pd-2",
			Endpoint: "https://10.0.1.2:2379",
			State:    pdhealth.Up,
			Leader:   true,
			Write:    4 * time.Millisecond,
			Size:     41 << 20,
		},
		{Name: "pd-3", Endpoint: "https://10.0.1.3:2379", State: pdhealth.Down},
	}, pdhealth.Clock{Advances: true}, "prod")

	streams := ui.Test("")
	streams.SetTTY(false, true, true)
	streams.SetSize(80, 50)
	streams.Setenv("NO_COLOR", "1")

	if err := PDHealth(streams.Out, report); err != nil {
		t.Fatal(err)
	}

	golden.Check(t, "pdhealth-80.txt", []byte(streams.OutBuf.String()))
}
