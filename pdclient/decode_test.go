package pdclient

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"ebb/internal/cluster"
)

func TestDecodeRegion(t *testing.T) {
	tests := []struct {
		name, in string
		want     cluster.Region
	}{
		{"8.5, learner pending and down",
			`{"id":7,"start_key":"7480","end_key":"","epoch":{"conf_ver":6,"version":10},"peers":[
			 {"role_name":"Voter","id":1,"store_id":1},{"role_name":"Learner","is_learner":true,"id":8,"store_id":5,"role":1}],
			 "leader":{"role_name":"Voter","id":1,"store_id":1},
			 "down_peers":[{"peer":{"id":8,"store_id":5,"role":1},"down_seconds":700}],
			 "pending_peers":[{"id":8,"store_id":5,"role":1}],"buckets":["74","75"],"cpu_usage":4,
			 "approximate_size":96,"approximate_keys":960000}`,
			cluster.Region{ID: 7, StartKey: []byte{0x74, 0x80}, Epoch: cluster.RegionEpoch{ConfVer: 6, Version: 10},
				Peers:  []cluster.Peer{{ID: 1, StoreID: 1}, {ID: 8, StoreID: 5, Role: cluster.Learner}},
				Leader: cluster.Peer{ID: 1, StoreID: 1},
				Down: []cluster.DownPeer{{
					Peer: cluster.Peer{ID: 8, StoreID: 5, Role: cluster.Learner}, DownSeconds: 700,
				}},
				Pending:            []cluster.Peer{{ID: 8, StoreID: 5, Role: cluster.Learner}},
				ApproximateSizeMiB: 96, ApproximateKeys: 960000}},
		{"joint state and witness",
			`{"id":7,"peers":[{"id":1,"store_id":1,"role":2},{"id":2,"store_id":2,"role":3,"is_witness":true}]}`,
			cluster.Region{ID: 7, Peers: []cluster.Peer{{ID: 1, StoreID: 1, Role: cluster.IncomingVoter},
				{ID: 2, StoreID: 2, Role: cluster.DemotingVoter, IsWitness: true}}}},
		{"no leader, 6.3 and later", `{"id":7,"leader":{"role_name":""},"peers":null}`, cluster.Region{ID: 7}},
		{"no leader, 6.1", `{"id":7,"leader":{"role_name":"Voter"}}`, cluster.Region{ID: 7}},
		{"null", `null`, cluster.Region{}},
		{
			"zero object",
			`{"id":0,"start_key":"","end_key":"","epoch":{},"peers":null,"leader":{"role_name":""}}`,
			cluster.Region{},
		},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var got cluster.Region
			if err := (&answer{body: []byte(tt.in)}).decode((*wireRegion)(&got)); err != nil {
				t.Fatal(err)
			}

			if !reflect.DeepEqual(got, tt.want) {
				t.Errorf("got  %+v\nwant %+v", got, tt.want)
			}
		})
	}
}

func TestDecodePageBad(t *testing.T) {
	whole := string(regionsBody(3))
	for name, tt := range map[string]struct {
		in   string
		want error // cause, nil for any
	}{
		"cut in a Region":       {whole[:len(whole)/2], io.ErrUnexpectedEOF},
		"cut before the end":    {whole[:len(whole)-1], io.ErrUnexpectedEOF},
		"empty":                 {"", io.ErrUnexpectedEOF},
		"more behind it":        {in: whole + "x"},
		"a second document":     {in: whole + whole},
		"count too high":        {in: strings.Replace(whole, `"count":3`, `"count":4`, 1)},
		"no count":              {in: strings.Replace(whole, `"count":3,`, ``, 1)},
		"no list":               {in: `{"count":0}`},
		"list is a string":      {in: `{"count":0,"regions":"none"}`},
		"html":                  {in: "<html></html>"},
		"error string":          {in: `"no leader"`},
		"null":                  {in: "null"},
		"Region is a number":    {in: `{"count":1,"regions":[7]}`},
		"Region is null":        {in: `{"count":1,"regions":[null]}`},
		"Region without id":     {in: `{"count":1,"regions":[{"start_key":""}]}`},
		"odd key":               {in: `{"count":1,"regions":[{"id":1,"start_key":"7"}]}`},
		"key is no hex":         {in: `{"count":1,"regions":[{"id":1,"end_key":"7G"}]}`},
		"key is a number":       {in: `{"count":1,"regions":[{"id":1,"end_key":77}]}`},
		"negative id":           {in: `{"count":1,"regions":[{"id":-1}]}`},
		"id too large":          {in: `{"count":1,"regions":[{"id":18446744073709551616}]}`},
		"epoch is a number":     {in: `{"count":1,"regions":[{"id":1,"epoch":5}]}`},
		"peers is an object":    {in: `{"count":1,"regions":[{"id":1,"peers":{}}]}`},
		"comma behind the last": {in: `{"count":1,"regions":[{"id":1},]}`},
		"malformed deep inside": {in: strings.Replace(whole, `"store_id":`, `"store_id";`, 1)},
	} {
		_, err := decodePage(&answer{url: "u", body: []byte(tt.in)}, 0, true)
		if _, ok := errors.AsType[*DecodeError](err); !ok || tt.want != nil && !errors.Is(err, tt.want) {
			t.Errorf("%s: got %T %v, want a *DecodeError, %v", name, err, err, tt.want)
		}
	}
}

// A full scan decodes a million regions. It must allocate memory only for the keys and
// peers of each region.
func TestDecodePageAllocates(t *testing.T) {
	const n = 1000
	a := &answer{body: regionsBody(n)}

	got := testing.AllocsPerRun(5, func() {
		if _, err := decodePage(a, n, true); err != nil {
			t.Fatal(err)
		}
	})
	if got > 4*n {
		t.Errorf("%v allocations for %d Regions, want 3 for most", got, n)
	}
}

// The JSON of each region is exactly what PD has sent.
func FuzzDecodePage(f *testing.F) {
	f.Add(regionsBody(3))
	f.Add([]byte(` { "regions" : [ {"id":1} , {"id":2} ] , "count" : 2 } `))
	f.Add([]byte(`{"regions":null,"count":0}`))

	f.Fuzz(func(t *testing.T, body []byte) {
		page, err := decodePage(&answer{body: body}, 0, true)
		if err != nil {
			return
		}

		if !json.Valid(bytes.ToValidUTF8(body, []byte("?"))) {
			t.Fatalf("accepted %q", body)
		}

		for _, r := range page {
			var again cluster.Region
			if err := (&answer{body: r.text}).decode((*wireRegion)(&again)); err != nil ||
				!reflect.DeepEqual(again, r.Region) {
				t.Fatalf("%q: Region %+v has the text %q: %v", body, r.Region, r.text, err)
			}
		}
	})
}

func FuzzDecodeStore(f *testing.F) {
	f.Add([]byte(`{"store":{"id":4,"state_name":"Up","last_heartbeat":1795347484883079783},"status":{"capacity":"2TiB"}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var w wireStore
		if json.Unmarshal(body, &w) != nil {
			return
		}

		s := w.store()
		if s.Capacity.AtLeast() > s.Capacity.AtMost() {
			t.Fatalf("capacity %+v", s.Capacity)
		}
	})
}
