package main

import (
	"testing"

	"ebb/internal/cli/ui"
	"ebb/internal/testing/commandtest"
)

// ebb kube accepts each of its commands and flags that the help, documents, examples and messages mention.
func TestMentions(t *testing.T) {
	root := (&kube{Streams: ui.NewTestStreams("").Streams, self: "ebb kube"}).newRoot()

	checker := commandtest.New(root, "ebb kube", "ebb-kube", "kubectl ebb")
	checker.CheckHelp(t)
	checker.CheckFiles(t, "..", func(path string) bool { return path == "docs/kubernetes.md" })
}
