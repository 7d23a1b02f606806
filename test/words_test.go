package test

import (
	"path/filepath"
	"strings"
	"testing"
)

// The limits count words as wc -w does. To make room, remove a topic or a repetition.
func TestDocsStayWithinTheirWordLimits(t *testing.T) {
	for _, part := range []struct {
		patterns []string
		limit    int
	}{
		{[]string{"../docs/guide/*.md", "../docs/reference/*.md"}, 37_000},
		{[]string{"../docs/architecture.md", "../docs/developers/*.md"}, 14_000},
	} {
		words := 0
		for _, pattern := range part.patterns {
			pages, _ := filepath.Glob(pattern) // the patterns are valid
			if len(pages) == 0 {
				t.Fatalf("no page matches %s", pattern)
			}
			for _, page := range pages {
				words += len(strings.Fields(textOf(t, page)))
			}
		}
		if words > part.limit {
			t.Errorf("%v have %d words, want at most %d", part.patterns, words, part.limit)
		}
	}
}
