// Package text is the family that formats, quotes and validates text. It knows nothing about clusters.
package text
