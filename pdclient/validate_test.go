package pdclient

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/go-json-experiment/json"

	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

const hostileMembers = `{
	"header": {"cluster_id": 1},
	"members": [{"name": "a\u001b[2J", "member_id": 7, "client_urls": ["http://a:1;id", "http://127.0.0.1:1"]}],
	"leader": {"name": "$(id)", "member_id": 7, "client_urls": ["http://$(id):1"]}
}`

// The leader's URL becomes part of commands that a user pastes.
func TestMembersWithInvalidNames(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, hostileMembers)
	}))
	defer server.Close()

	client, err := New(Config{Endpoints: []string{server.URL}})
	must(t, err)

	m, err := client.Members(t.Context())
	must(t, err)

	checkEqual(t, m.Members, []cluster.Member{{Name: "member-7", ID: 7, ClientURLs: []string{"http://127.0.0.1:1"}}})
	checkEqual(t, m.Leader, cluster.Member{Name: "member-7", ID: 7, ClientURLs: []string{}})
}

// Whatever PD returns for a store, its addresses and its path are valid or empty.
func FuzzDecodeStore(f *testing.F) {
	for _, fields := range []string{
		`"address":"10.0.1.4:20160","deploy_path":"/my disk/tikv-20160/bin"`,
		`"address":"$(id):1","status_address":"a:0","peer_address":"a:99999"`,
		`"deploy_path":"/data/../etc/bin"`,
		`"deploy_path":"/data\n/bin"`,
		`"hosts":["$(id)"],"invalid_address":"\u001b[2J"`,
	} {
		f.Add([]byte(`{"store":{"id":1,` + fields + `},"status":{"capacity":"1TiB"}}`))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := decodeStore(text)
		if err != nil {
			return
		}

		for _, address := range []string{s.Address, s.PeerAddress, s.StatusAddress} {
			if address != "" {
				must(t, validate.Address(address))
			}
		}

		if s.DeployPath != "" {
			must(t, validate.Path(s.DeployPath))
		}

		must(t, validate.Text(s.InvalidAddress))
		checkEqual(t, len(s.Hosts), 0)
	})
}

// Whatever PD returns for its members, their names and URLs are valid.
func FuzzDecodeMembers(f *testing.F) {
	f.Add([]byte(hostileMembers))

	f.Fuzz(func(t *testing.T, text []byte) {
		var wire wireMembers
		if json.Unmarshal(text, &wire, pdJSON) != nil {
			return
		}

		sanitizeMembers(&wire.Members)

		for _, m := range append(wire.Members.Members, wire.Leader) {
			if m.Name != "" {
				must(t, validate.MemberName(m.Name))
			}

			for _, url := range m.ClientURLs {
				must(t, validate.URL(url))
			}
		}
	})
}
