package ui

import (
	"strings"
	"testing"

	"ebb/internal/testing/golden"
)

// storeTable returns a table like that of ebb display, with mixed widths, Chinese labels, colors and a
// hostile label.
func storeTable() [][]Cell {
	row := func(style Style, line string) []Cell {
		v := strings.Split(line, "|")

		return []Cell{
			Text("ID", 0, v[0]),
			Number("Store", 1, v[1]),
			Text("Role", 2, v[2]),
			Text("Status", 0, v[3]).WithStyle(style),
			Number("Heartbeat", 4, v[4]),
			Number("Leaders", 2, v[5]),
			Number("Regions", 0, v[6]),
			Number("Size", 3, v[7]),
			Text("Labels", 6, v[8]),
			Text("Data Dir", 0, v[9]).WithMinWidth(12),
		}
	}

	return [][]Cell{
		row(Green, "10.0.1.7:20160|1|tikv|Up|3s|8,123|24,567|1023.0 GiB|"+
			"zone=上海,rack=机架一,host=tikv-7|/tidb-data/tikv-20160"),
		row(Yellow, "10.0.1.8:20160|4|tikv|Pending Offline|12s|0|312|20.0 GiB|"+
			"zone=北京,rack=r1|/data1/deploy/tidb-data/tikv-20160"),
		row(Red, "tiflash-主机.example:9000|1001|tiflash|Down|3d|0|99|512 B|"+
			"zone=\x1b[2Jevil\ttab\nline,e\u0301=1|/tidb-data/tiflash-9000"),
		row("", "10.0.1.9:20160|||||||||"),
	}
}

func TestTable(t *testing.T) {
	for name, width := range map[string]int{"40": 40, "80-color": 80, "200": 200} {
		streams := NewTestStreams("")
		streams.SetTTY(true, true, true)
		streams.SetSize(width, 24)

		if width != 80 {
			streams.Setenv("NO_COLOR", "1")
		}

		streams.Out.Table(storeTable())
		golden.Check(t, "table-"+name+".golden", []byte(streams.OutBuf.String()))
	}
}

// No line exceeds the width, and a wider terminal never shows fewer columns.
func TestTableFitsEveryWidth(t *testing.T) {
	before := 0
	for width := 1; width <= 220; width++ {
		table := storeTable()
		for _, line := range TableLines(table, width, true) {
			if Width(line) > width || strings.TrimRight(line, " ") != line || cleanColored(line) != line {
				t.Errorf("on a terminal of %d columns: %q", width, line)
			}
		}

		shown, _ := fitColumns(buildColumns(table, false), width)
		if len(shown) < before {
			t.Errorf("%d columns shown at width %d, %d at a smaller one", len(shown), width, before)
		}

		before = len(shown)
	}

	if before != 10 {
		t.Errorf("only %d columns at 220", before)
	}
}
