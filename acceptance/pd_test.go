package acceptance

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
)

// An object is a JSON object.
type object = map[string]any

func (c *cluster) pdHosts() []host { return []host{{c, 1}, {c, 2}, {c, 3}} }

func (c *cluster) connectPD() {
	transport := &http.Transport{}
	c.t.Cleanup(transport.CloseIdleConnections)

	if c.hasTLS {
		certificate, err := tls.LoadX509KeyPair(clusterDir+"/tls/client.crt", clusterDir+"/tls/client.pem")
		c.must(err)
		authority, err := os.ReadFile(clusterDir + "/tls/ca.crt")
		c.must(err)

		transport.TLSClientConfig = &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(authority)
	}

	c.client = &http.Client{Transport: transport, Timeout: 30 * time.Second}

	var meta struct{ ID uint64 }
	c.pd("GET", "/cluster", nil, &meta)
	c.id = meta.ID
}

// request sends body and decodes the response into result, both as JSON. Either can be nil.
func (c *cluster) request(method, url string, body, result any) error {
	var encoded bytes.Buffer
	if body != nil {
		c.must(json.NewEncoder(&encoded).Encode(body))
	}

	req, err := http.NewRequest(method, url, &encoded)
	if err != nil {
		return err
	}

	resp, err := c.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		message, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, message)
	}

	if result == nil {
		return nil
	}

	return json.NewDecoder(resp.Body).Decode(result)
}

// callPD sends a request to the first PD member, and repeats it for longer than an election takes.
func (c *cluster) callPD(method, path string, body, result any) {
	c.t.Helper()

	scheme := "http"
	if c.hasTLS {
		scheme = "https"
	}

	url := fmt.Sprintf("%s://%s:2379%s", scheme, c.pdHosts()[0].ip(), path)
	c.must(retry(2*time.Minute, func() error { return c.request(method, url, body, result) }))
}

// pd calls PD's HTTP API.
func (c *cluster) pd(method, path string, body, result any) {
	c.t.Helper()
	c.callPD(method, "/pd/api/v1"+path, body, result)
}

// configurePD changes a scheduling setting.
func (c *cluster) configurePD(name string, value any) (undo func()) {
	var before object
	c.pd("GET", "/config/schedule", nil, &before)
	c.logf("set %s to %v", name, value)
	c.pd("POST", "/config", object{name: value}, nil)

	return func() { c.pd("POST", "/config", object{name: before[name]}, nil) }
}

// temporarySettings returns the settings that have a TTL. PD's API does not show them, so they are read from etcd.
func (c *cluster) temporarySettings() map[string]string {
	var response struct{ KVs []struct{ Key, Value []byte } }
	c.callPD("POST", "/v3/kv/range", object{"key": []byte("/config/ttl/"), "range_end": []byte("/config/ttl0")}, &response)

	settings := make(map[string]string)
	for _, kv := range response.KVs {
		settings[strings.TrimPrefix(string(kv.Key), "/config/ttl/")] = string(kv.Value)
	}

	return settings
}

type region struct {
	ID       uint64
	StartKey string `json:"start_key"`
	EndKey   string `json:"end_key"`
	SizeMiB  int    `json:"approximate_size"`
	Leader   peer
	Peers    []peer
	Pending  []peer `json:"pending_peers"`
}

type peer struct {
	StoreID uint64 `json:"store_id"`
	Role    string `json:"role_name"`
}

// regions returns all Regions in the order of their keys.
func (c *cluster) regions() []region {
	var response struct{ Regions []region }
	c.pd("GET", "/regions", nil, &response)
	slices.SortFunc(response.Regions, func(a, b region) int { return strings.Compare(a.StartKey, b.StartKey) })

	return response.Regions
}
