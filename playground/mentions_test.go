package main

import (
	"testing"

	"ebb/internal/testing/commandtest"
)

// ebb playground accepts each of its commands and flags that the help, documents, examples and messages mention.
func TestMentions(t *testing.T) {
	root := newRoot()

	checker := commandtest.New(root, "ebb playground", "ebb-playground")
	checker.CheckHelp(t)
	checker.CheckFiles(t, "..", func(string) bool { return false }) // its pages also have flags of ebb
}
