package jq

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/itchyny/gojq"
)

// TestDecode compares with encoding/json.
func TestDecode(t *testing.T) {
	for _, text := range []string{
		`null`, `true`, ` false `, `0`, `-7`, `9007199254740993`, `18446744073709551615`, `-9223372036854775809`,
		`1.0`, `1e5`, `-1.5E-3`, `01`, `-`, `1.`, `1e`, `.5`, `+1`,
		`""`, `"a\"b\\\/\b\f\n\r\t\u00e9\ud83d\ude00"`, `"\ud800"`, "\"\xff\"", `"é北"`, "\"\x01\"", "\"\x7f\"",
		`"\x"`, `"\u12g4"`, `"\u12`, `"`, `"\`,
		`[]`, `[ ]`, `[1,]`, `[,1]`, `[1 2]`, `[1`, `[`, `{}`, `{ }`, `{"a":1,"a":2}`, `{"a":1,}`, `{"a"}`, `{"a":}`,
		`{a:1}`, `{"\u0061":1,"b":{"c":[{"d":null}]}}`, `{"a":[1,{"b":2}],"c":"d"}`, `nul`, ``, ` `,
		`{"id":7,"peers":[{"id":8,"store_id":1},{"id":9,"store_id":2,"role_name":"Voter"}],"leader":{"store_id":1}}`,
		strings.Repeat("[", 10001) + strings.Repeat("]", 10001),
	} {
		d := json.NewDecoder(bytes.NewReader([]byte(text)))
		d.UseNumber()
		var want any
		wantErr := d.Decode(&want)

		got, err := newDecoder().decode([]byte(text), nil)
		if (err == nil) != (wantErr == nil) || err == nil && gojq.Compare(got, want) != 0 {
			t.Errorf("%.100q: got %v, %v, want %v, %v", text, got, err, want, wantErr)
		}
	}
}
