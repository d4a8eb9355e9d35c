package ownership

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// start describes one start of a process, from the log of TiKV or of TiFlash's proxy.
type start struct {
	logDir string
	// began and at are the times of the first and the last line, by the clock of the host.
	began, at time.Time
	// database is the directory that was opened; "" if the log does not name it.
	database string
	pds      []string
	// clusterID is that of the PD. TiKV compares it with the data before it logs storeID.
	clusterID uint64
	// storeID is that of the data; 0 if the start failed before it was logged.
	storeID cluster.StoreID
	// dataClusterID is set if the start failed because the data belongs to that other cluster.
	dataClusterID uint64
	// addressHolder is set if PD rejected the start because that other store had the address.
	addressHolder cluster.StoreID
}

// Each pattern matches the text format and the JSON format of the log.
var (
	logTime      = regexp.MustCompile(`\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d+ [+-]\d\d:\d\d`)
	logClusterID = regexp.MustCompile(`[\["]cluster_id(?:=|":)(\d+)`)
	logStoreID   = regexp.MustCompile(`[\["]store_id(?:=|":)(\d+)`)
	logStore     = regexp.MustCompile(`[\["]store(?:=|":)"id: (\d+) `)
	logMismatch  = regexp.MustCompile(`cluster ID mismatch, local (\d+) != remote (\d+)`)
	logDuplicate = regexp.MustCompile(`duplicated store address: .*already registered by id:(\d+)`)
	logDataDir   = regexp.MustCompile(`data-dir\\":\\"([^"]*)\\"`)
	logEndpoints = regexp.MustCompile(`endpoints\\":\[([^\]]*)\]`)
)

const logTimeLayout = "2006/01/02 15:04:05.000 -07:00"

// parseStarts parses the lines that inspect.sh keeps of the logs in a directory.
func parseStarts(logDir, lines string) []start {
	var starts []start

	for block := range strings.SplitSeq("\n"+lines, "\nstart\n") {
		s := start{logDir: logDir}
		for line := range strings.Lines(block) {
			s.parseLine(line)
		}

		if s.storeID != 0 && s.clusterID != 0 || s.dataClusterID != 0 {
			starts = append(starts, s)
		}
	}

	return starts
}

func (s *start) parseLine(line string) {
	if at, err := time.Parse(logTimeLayout, logTime.FindString(line)); err == nil {
		s.at = at
	}

	switch {
	case strings.HasPrefix(line, "config "):
		s.database = first(paths([]string{submatch(logDataDir, line)}))
		s.pds = endpoints([]string{strings.ReplaceAll(submatch(logEndpoints, line), `\"`, "")})
	case strings.Contains(line, `"connect to PD cluster"`):
		s.clusterID, s.began = number(logClusterID, line), s.at
	case strings.Contains(line, `"put store to PD"`):
		s.storeID = cluster.StoreID(number(logStore, line))
	case strings.Contains(line, `"start raft store thread"`):
		s.storeID = cluster.StoreID(number(logStoreID, line))
	case logMismatch.MatchString(line):
		s.dataClusterID = number(logMismatch, line)
	case logDuplicate.MatchString(line):
		s.addressHolder = cluster.StoreID(number(logDuplicate, line))
	}
}

// submatch returns the first group of the first match, or "".
func submatch(pattern *regexp.Regexp, line string) string {
	if match := pattern.FindStringSubmatch(line); match != nil {
		return match[1]
	}

	return ""
}

// number returns the first group of the first match as a number, or 0.
func number(pattern *regexp.Regexp, line string) uint64 {
	n, err := strconv.ParseUint(submatch(pattern, line), 10, 64)
	if err != nil {
		return 0
	}

	return n
}
