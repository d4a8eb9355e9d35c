// Package render turns values (nodes, plans, findings, events) into tables,
// lines and JSON documents. Everything here is a pure function of its
// arguments: it reads nothing and knows no clock.
//
// Each table has one function that makes a row, such as nodeRow; its cells name their columns.
// What prints returns no error: the caller asks the output for its Failure at the end.
package render
