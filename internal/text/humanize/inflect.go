package humanize

import "regexp"

var inflectionPattern = regexp.MustCompile(`\{([^{|]*)\|([^}]*)\}`)

// Inflect replaces each "{singular|plural}" in text with the form for n.
func Inflect(n int, text string) string {
	return inflectionPattern.ReplaceAllString(text, PluralWord(n, "$1", "$2"))
}
