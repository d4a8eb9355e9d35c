// Package analysis is the family that turns the state of a cluster into findings, forecasts and advice. Its
// packages change nothing, and import neither the file system nor a client. The functions that read PD, such
// as diagnose.Collect, get it as an interface or a function.
package analysis
