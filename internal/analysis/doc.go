// Package analysis is the family that turns the state of a cluster into findings, forecasts and advice. Its
// packages change nothing, and import neither the file system nor a client; diagnose.Collect reads PD
// through an interface.
package analysis
