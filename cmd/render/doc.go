// Package render formats nodes, plans, findings and events for output. Its functions depend only on their
// arguments: they perform no requests and do not read the clock.
//
// Each table is defined by one function that returns a row, such as nodeRow. Functions that print do not
// return write errors. The caller checks ui.Output.Failure afterwards.
package render
