// Package scripttest runs the scripts in testdata, which use ebb as an operator does, with an in-memory PD
// and fake hosts. docs/scripts.md describes their commands. To run one script:
//
//	go test ./cmd/scripttest -run TestScripts/cancel-offline/refused
package scripttest
