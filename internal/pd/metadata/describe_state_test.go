package metadata

import "testing"

// A restore also rolls back ebb's own keys, which revives a cancelled store and ends a pause.
func TestDescribeChangeOfOwnState(t *testing.T) {
	t.Parallel()

	const job = `{"spec":{"stores":[{"store_id":5}]},"status":{}}`

	for _, tt := range []struct{ key, before, after, want string }{
		{"/ebb/job/j1", job, `{"spec":{"stores":[{"store_id":5,"keep_data":true}]},"status":{}}`, "the approval in job j1 changed"},
		{"/ebb/protection/5/cancelled", "", `{"id":"a"}`, "store 5 was protected: cancelled"},
		{"/ebb/protection/5/keep-data", `{"id":"a"}`, `{"id":"b"}`, "store 5 was protected: keep-data"},
		{"/ebb/protection/5/cancelled", `{"id":"a"}`, "", ""},
		{"/ebb/job/j1", job, `{"spec":{"stores":[{"store_id":5}]},"status":{"stores":{}}}`, ""},
		{"/ebb/job/j1", "", job, ""},
		{"/ebb/job/j1", job, "", ""},
		{"/ebb/limits", "", `{"pauses":{"5":{}}}`, "the pause of a scale-in changed"},
		{"/ebb/limits", `{"pauses":{"5":{}}}`, `{"pauses":{"5":{}},"written":[{}]}`, ""},
		{"/ebb/audit/1", "{}", `{"spec":1}`, ""},
	} {
		key := func(value string) *Key {
			if value == "" {
				return nil
			}

			return &Key{Key: []byte(tt.key), Value: []byte(value)}
		}

		if got := describeChange(tt.key, key(tt.before), key(tt.after)); got != tt.want {
			t.Errorf("%s from %q to %q: got %q, want %q", tt.key, tt.before, tt.after, got, tt.want)
		}
	}
}
