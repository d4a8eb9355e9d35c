package main

import (
	"cmp"
	"hash/crc32"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
)

// sampleSizes has the packages that are too large to run completely, with the number of tests that run after a change
// to ebb. A script takes about 0.2 seconds of CPU time, and a test on a host with a real shell about 4.
var sampleSizes = map[string]int{"cmd/scripttest": 100, "cmd/clitest": 4}

// selectTests sets the selection of each package.
func selectTests(c *change, packages []*testPackage) {
	// queries has, for each package that is sampled, the changed files that can affect all of its tests.
	queries := make(map[string][]string)

	for file := range c.files {
		for _, p := range packages {
			p.selectReaders(file)
		}

		owner := findOwner(packages, file)
		if owner == nil {
			continue
		}

		owner.isChanged = true
		isTestCode := strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/")
		changesEbb := owner.module == "." && !isTestCode && !isDocument(file)

		for _, p := range packages {
			p.isWhole = p.isWhole || changesEbb && p.dir == "cmd"

			if sampleSizes[p.dir] > 0 && (changesEbb || p == owner && path.Ext(file) != ".txtar") {
				queries[p.dir] = append(queries[p.dir], file)
			}
		}

		switch {
		case owner.needsServers() && path.Ext(file) != ".txtar":
		case owner.needsServers(), sampleSizes[owner.dir] > 0:
			owner.selectFile(file)
		default:
			owner.isWhole = len(owner.tests) > 0
		}
	}

	for _, p := range packages {
		if files := queries[p.dir]; files != nil {
			for _, t := range rankTests(p.tests, c, files)[:min(sampleSizes[p.dir], len(p.tests))] {
				p.selected[t.name] = true
			}
		}
	}
}

func isDocument(file string) bool { return path.Ext(file) == ".md" }

// findOwner returns the nearest package above a file, or nil.
func findOwner(packages []*testPackage, file string) *testPackage {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(packages, func(p *testPackage) bool { return p.dir == dir }); i >= 0 {
			return packages[i]
		}
	}

	return nil
}

// selectFile selects the tests in a file.
func (p *testPackage) selectFile(file string) {
	for _, t := range p.tests {
		if t.file == file {
			p.selected[t.name] = true
		}
	}
}

// selectReaders selects the tests in each test file that names a file, or a directory above it.
func (p *testPackage) selectReaders(file string) {
	if p.needsServers() {
		return
	}

	for testFile, patterns := range p.paths {
		if slices.ContainsFunc(patterns, func(pattern string) bool { return matchesPath(pattern, file) }) {
			p.selectFile(testFile)
		}
	}
}

// matchesPath reports whether a pattern matches a file, or a directory above it.
func matchesPath(pattern, file string) bool {
	matches, _ := path.Match(pattern, file) // most strings are no patterns
	return matches || file != "." && matchesPath(pattern, path.Dir(file))
}

// nameWeight is how much more a word counts if it is in the name of a file or a test.
const nameWeight = 3

// rankTests sorts the tests by the cosine similarity of their words to those of the changed files. A word counts less
// the more tests have it (TF-IDF). The order of equally similar tests is arbitrary, but stable.
func rankTests(tests []test, c *change, files []string) []test {
	var changed strings.Builder
	for _, file := range files {
		changed.WriteString(c.files[file] + "\n")
	}

	query := weighWords(strings.Join(files, " "), changed.String())
	weights, frequency := make(map[string]map[string]float64), make(map[string]float64)

	for _, t := range tests {
		weights[t.name] = weighWords(t.name+" "+path.Base(t.file), t.source)
		for word := range weights[t.name] {
			frequency[word]++
		}
	}

	scores := make(map[string]int)

	for name, words := range weights {
		var shared, length float64

		for word, weight := range words {
			rarity := math.Log(float64(1+len(tests)) / frequency[word])
			shared += weight * query[word] * rarity * rarity
			length += weight * weight * rarity * rarity
		}

		scores[name] = int(1000 * shared / math.Sqrt(length)) // the last digits depend on the order of the sum
	}

	return slices.SortedFunc(slices.Values(tests), func(a, b test) int {
		return cmp.Or(cmp.Compare(scores[b.name], scores[a.name]),
			cmp.Compare(crc32.ChecksumIEEE([]byte(a.name)), crc32.ChecksumIEEE([]byte(b.name))))
	})
}

// wordPatterns match the parts of an identifier, and whole words. Without its hyphen, the command force-remove has the
// name of its package.
var wordPatterns = []*regexp.Regexp{regexp.MustCompile(`[A-Za-z][a-z]{2,}`), regexp.MustCompile(`[A-Za-z][A-Za-z-]+`)}

// weighWords returns the weight of each word in a name and a text.
func weighWords(name, text string) map[string]float64 {
	weights := make(map[string]float64)

	add := func(text string, weight float64) {
		for _, pattern := range wordPatterns {
			for _, word := range pattern.FindAllString(text, -1) {
				weights[strings.TrimSuffix(strings.ReplaceAll(strings.ToLower(word), "-", ""), "s")] = weight
			}
		}
	}

	add(text, 1)
	add(name, nameWeight)

	return weights
}
