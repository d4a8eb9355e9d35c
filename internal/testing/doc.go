// Package testing is the family of the code that only tests and the Makefile use.
package testing
