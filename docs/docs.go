// Package docs embeds the documents that ebb help prints. Its tests check that links resolve, and that Chinese
// pages show the same commands as English ones.
package docs

import "embed"

//go:embed causes/[a-z]*.md
var causes embed.FS

// Cause returns the Markdown page of the named cause, and whether the page exists.
func Cause(name string) (page string, found bool) {
	data, err := causes.ReadFile("causes/" + name + ".md")
	return string(data), err == nil
}
