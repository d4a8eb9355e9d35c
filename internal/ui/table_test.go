package ui

import (
	"strings"
	"testing"

	"ebb/internal/golden"
)

// storeTable is a table as display prints it: mixed widths, Chinese labels,
// colours, and a hostile label.
func storeTable() *Table {
	t := NewTable(
		Column{Name: "ID"},
		Column{Name: "Store", Align: Right, Drop: 1},
		Column{Name: "Role", Drop: 2},
		Column{Name: "Status"},
		Column{Name: "Heartbeat", Align: Right, Drop: 4},
		Column{Name: "Leaders", Align: Right, Drop: 2},
		Column{Name: "Regions", Align: Right},
		Column{Name: "Size", Align: Right, Drop: 3},
		Column{Name: "Labels", Drop: 6},
		Column{Name: "Data Dir", Min: 12},
	)

	t.Row(Text("10.0.1.7:20160"), Text("1"), Text("tikv"), Styled("Up", Green),
		Text("3s"), Number(8123), Number(24567), Text("1023.0 GiB"),
		Text("zone=上海,rack=机架一,host=tikv-7"), Text("/tidb-data/tikv-20160"))

	t.Row(Text("10.0.1.8:20160"), Text("4"), Text("tikv"), Styled("Pending Offline", Yellow),
		Text("12s"), Number(0), Number(312), Text("20.0 GiB"),
		Text("zone=北京,rack=r1"), Text("/data1/deploy/tidb-data/tikv-20160"))

	t.Row(Text("tiflash-主机.example:9000"), Text("1001"), Text("tiflash"), Styled("Down", Red),
		Text("3d"), Number(0), Number(99), Text("512 B"),
		Text("zone=\x1b[2Jevil\ttab\nline,e\u0301=1"), Text("/tidb-data/tiflash-9000"))

	t.Row(Text("10.0.1.9:20160"))

	return t
}

func TestTable(t *testing.T) {
	for name, width := range map[string]int{"40": 40, "80-color": 80, "200": 200} {
		streams := Test("")
		streams.SetTTY(true, true, true)
		streams.SetSize(width, 24)

		if width != 80 {
			streams.Setenv("NO_COLOR", "1")
		}

		if err := storeTable().Write(streams.Out); err != nil {
			t.Fatal(err)
		}

		golden.Check(t, "table-"+name+".golden", []byte(streams.OutBuf.String()))
	}
}

// Whatever the width, no line wraps, and as much is shown as on any narrower
// terminal.
func TestTableFitsEveryWidth(t *testing.T) {
	before := 0
	for width := 1; width <= 220; width++ {
		table := storeTable()
		for _, line := range table.Lines(width, true) {
			if Width(line) > width || strings.TrimRight(line, " ") != line || cleanColored(line) != line {
				t.Errorf("on a terminal of %d columns: %q", width, line)
			}
		}

		shown, _ := table.fit(width, false)
		if len(shown) < before {
			t.Errorf("%d columns shown at width %d, %d at a smaller one", len(shown), width, before)
		}

		before = len(shown)
	}

	if before != 10 {
		t.Errorf("only %d columns at 220", before)
	}
}
