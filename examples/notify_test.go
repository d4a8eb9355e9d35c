package examples_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

const chatSecret = "SEC-secret"

func sign(key, message string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(message))

	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// isRecent reports whether a Unix timestamp in the given unit is within the hour that the bots accept.
func isRecent(timestamp string, unit time.Duration) bool {
	n, err := strconv.ParseInt(timestamp, 10, 64)
	return err == nil && time.Since(time.Unix(0, n*int64(unit))).Abs() < time.Hour
}

// chatServices describes the webhook of each service: a part of the request body, the signature if there is
// one, and the responses.
var chatServices = []struct {
	name, body         string
	isSigned           func(query url.Values, body map[string]any) bool
	accepted, rejected string
	rejectedStatus     int
}{
	{
		name: "slack", body: `{"text":"[ebb prod] store 4 &lt;存储&gt;"}`,
		accepted: "ok", rejected: "channel_is_archived", rejectedStatus: http.StatusGone,
	},
	{
		name: "dingtalk", body: `{"msgtype":"text","text":{"content":"[ebb prod] store 4 <存储>"}}`,
		isSigned: func(query url.Values, _ map[string]any) bool {
			at := query.Get("timestamp")
			return isRecent(at, time.Millisecond) && query.Get("sign") == sign(chatSecret, at+"\n"+chatSecret)
		},
		accepted: `{"errcode":0,"errmsg":"ok"}`, rejected: `{"errcode":310000,"errmsg":"sign not match"}`, rejectedStatus: http.StatusOK,
	},
	{
		name: "feishu", body: `{"content":{"text":"[ebb prod] store 4 <存储>"},"msg_type":"text",`,
		isSigned: func(_ url.Values, body map[string]any) bool {
			at, _ := body["timestamp"].(string)
			return isRecent(at, time.Second) && body["sign"] == sign(at+"\n"+chatSecret, "")
		},
		accepted: `{"code":0,"msg":"success"}`, rejected: `{"code":19021,"msg":"sign match fail"}`, rejectedStatus: http.StatusOK,
	},
	{
		name: "wecom", body: `{"msgtype":"text","text":{"content":"[ebb prod] store 4 <存储>"}}`,
		accepted: `{"errcode":0,"errmsg":"ok"}`, rejected: `{"errcode":93000,"errmsg":"invalid webhook url"}`, rejectedStatus: http.StatusOK,
	},
}

func TestChatHook(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip(err)
	}

	for _, service := range chatServices {
		t.Run(service.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Get("token") != "valid-token" {
					w.WriteHeader(service.rejectedStatus)
					_, _ = io.WriteString(w, service.rejected)

					return
				}

				body, text := decodeBody(t, r)
				if !strings.Contains(text, service.body) || r.Header.Get("Content-Type") != "application/json" {
					t.Errorf("got %s as %q, want %s as JSON", text, r.Header.Get("Content-Type"), service.body)
				}

				if service.isSigned != nil && !service.isSigned(r.URL.Query(), body) {
					t.Errorf("wrong signature in %s %s", r.URL, text)
				}

				_, _ = io.WriteString(w, service.accepted)
			}))
			defer server.Close()

			if out, err := runChatHook(t, service.name, server.URL+"/?token=valid-token"); err != nil {
				t.Errorf("%v: %s", err, out)
			}

			out, err := runChatHook(t, service.name, server.URL+"/?token=revoked-token")
			if err == nil || !strings.Contains(out, service.rejected) || strings.Contains(out, "revoked-token") {
				t.Errorf("got %v and %q, want a failure with the response and without the URL", err, out)
			}
		})
	}
}

// decodeBody returns the JSON body of a request, and its compact form with sorted keys.
func decodeBody(t *testing.T, r *http.Request) (body map[string]any, text string) {
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		t.Error(err)
	}

	var b strings.Builder

	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)

	if err := encoder.Encode(body); err != nil {
		t.Error(err)
	}

	return body, b.String()
}

func runChatHook(t *testing.T, service, webhook string) (string, error) {
	hook := exec.CommandContext(t.Context(), "notify/chat.py")
	hook.Env = append(os.Environ(), "CHAT_SERVICE="+service, "CHAT_URL="+webhook, "CHAT_SECRET="+chatSecret, "no_proxy=*")
	hook.Stdin = strings.NewReader(`{"type":"stalled","cluster":{"name":"prod"},"message":"store 4 <存储>"}`)

	out, err := hook.CombinedOutput()

	return string(out), err
}

func TestUnitsAreValid(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip(err)
	}

	dir := t.TempDir()
	args := []string{"verify"}

	for _, file := range []string{
		"runbooks/ebb-scale-in.service", "runbooks/ebb-pd-backup.service",
		"runbooks/ebb-pd-defrag.service", "runbooks/ebb-pd-defrag.timer",
		"runbooks/ebb-pause.service", "runbooks/ebb-pause.timer",
	} {
		// systemd-analyze requires that the program exists.
		unit := regexp.MustCompile(`=/usr/local/bin/ebb\S* `).ReplaceAllString(readFile(t, file), "=/bin/true ")
		path := filepath.Join(dir, filepath.Base(file))
		args = append(args, path)

		if err := os.WriteFile(path, []byte(unit), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	// An unknown setting is only a warning, which names the unit.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput()
	if err != nil || strings.Contains(string(out), "ebb-") {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// The variables are those that systemd sets for ExecStopPost; see systemd.exec(5).
func TestScaleInUnitReportsWhatEbbCannot(t *testing.T) {
	unit := readFile(t, "runbooks/ebb-scale-in.service")
	event := regexp.MustCompile(`Environment='(FAILURE=.*)'`).FindStringSubmatch(unit)[1]
	script := regexp.MustCompile(`ExecStopPost=-/bin/sh -c '(.*)'`).FindStringSubmatch(unit)[1]
	script = strings.NewReplacer("$$", "$", "/usr/local/bin/ebb-chat", "/bin/cat").Replace(script)

	for variables, wantEvent := range map[string]bool{
		"SERVICE_RESULT=resources":                  true, // systemd could not start ebb
		"SERVICE_RESULT=oom-kill EXIT_CODE=killed":  true,
		"SERVICE_RESULT=exit-code EXIT_CODE=exited": false,
		"SERVICE_RESULT=success":                    false, // stopped before ebb started
	} {
		command := exec.CommandContext(t.Context(), "sh", "-c", script)
		command.Env = append(strings.Fields(variables), event)

		if out, err := command.Output(); err != nil || json.Valid(out) != wantEvent {
			t.Errorf("%s: got %q and error %v, want an event: %t", variables, out, err, wantEvent)
		}
	}
}
