// Package x is the family of generic extensions to the standard library. It knows nothing about clusters.
package x
