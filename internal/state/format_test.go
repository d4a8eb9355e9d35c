package state_test

import (
	"errors"
	"testing"

	"ebb/internal/state"
)

func TestRecordsHaveAFormatVersion(t *testing.T) {
	for want, record := range map[string]map[string]int{`{"version":1}`: {}, `{"version":1,"a":2}`: {"a": 2}} {
		if text, err := state.Marshal(record); string(text) != want || err != nil {
			t.Errorf("Marshal(%v) = %s, %v; want %s", record, text, err, want)
		}
	}
}

func TestOnlyKnownFormatsAreDecoded(t *testing.T) {
	for _, test := range []struct {
		text               string
		isDecoded, isNewer bool
	}{
		{`{"version":1,"clean":true}`, true, false},
		{`{"version":1,"clean":true,"added_later":1}`, true, false},
		{`{"version":2,"clean":true}`, false, true},
		{`{"version":2,"clean":"another type"}`, false, true},
		{`{"version":"2","clean":true}`, false, false},
		{`{"version":-1,"clean":true}`, false, false},
	} {
		var host state.RemovedHost

		err := state.Unmarshal([]byte(test.text), &host)
		if host.Clean != test.isDecoded || (err == nil) != test.isDecoded || errors.Is(err, state.ErrNewerFormat) != test.isNewer {
			t.Errorf("%s: decoded %t, error %v", test.text, host.Clean, err)
		}
	}
}
