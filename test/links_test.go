package test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	codeSpan  = regexp.MustCompile("`[^`\n]*`")
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)|\bsrc(?:set)?="([^"]+)"`)
	notInSlug = regexp.MustCompile(`[^\pL\pN _-]`)
	// formerAnchor is the former anchor of a renamed heading, which the JSON Schema links to.
	formerAnchor = regexp.MustCompile(`<a id="([^"]+)">`)
	// namedPage is a path from the repository's root, and not the end of a URL.
	namedPage = regexp.MustCompile(`(?:^|[^/\w]|\.\./)(docs/[\w/-]+\.md(?:#[\w-]+)?)`)
)

func TestDocLinksResolve(t *testing.T) {
	found := 0
	for _, page := range filesWith(t, ".md") {
		for _, target := range linksOf(t, page) {
			found++
			if strings.HasPrefix(target, "#") {
				target = filepath.Base(page) + target
			}
			if err := checkLink(t, filepath.Join(filepath.Dir(page), target)); err != nil {
				t.Errorf("%s has a broken link: %v", page, err)
			}
		}
	}

	if found < 200 {
		t.Errorf("only %d links were found", found)
	}
}

func TestDocPagesNamedInCodeExist(t *testing.T) {
	for _, file := range filesWith(t, ".go", ".proto", ".sh", ".yaml", ".yml", ".md", "Makefile") {
		text := textOf(t, file)
		if !strings.Contains(text, "docs/") {
			continue
		}
		for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
			if err := checkLink(t, filepath.Join("..", m[1])); err != nil {
				t.Errorf("%s names a missing page: %v", file, err)
			}
		}
	}
}

// linksOf returns the targets of a page's links and images, except those on the web.
func linksOf(t *testing.T, page string) (targets []string) {
	t.Helper()
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(textOf(t, page), ""), "")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		if target := m[1] + m[2]; !strings.Contains(target, "://") {
			targets = append(targets, target)
		}
	}
	return targets
}

// checkLink checks that a file exists, and that it has the heading of the anchor, as GitHub names it.
func checkLink(t *testing.T, target string) error {
	t.Helper()
	file, anchor, _ := strings.Cut(target, "#")
	if _, err := os.Stat(file); err != nil || anchor == "" {
		return err
	}
	if !slices.Contains(anchorsOf(t, file), anchor) {
		return fmt.Errorf("%s has no heading #%s", file, anchor)
	}
	return nil
}

// anchors has those of each page that was read.
var anchors = map[string][]string{}

func anchorsOf(t *testing.T, page string) []string {
	t.Helper()
	if anchors[page] == nil {
		for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(textOf(t, page), ""), -1) {
			anchors[page] = append(anchors[page], strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
		}
		for _, m := range formerAnchor.FindAllStringSubmatch(textOf(t, page), -1) {
			anchors[page] = append(anchors[page], m[1])
		}
	}
	return anchors[page]
}

// filesWith returns the repository's files that have one of the endings.
func filesWith(t *testing.T, endings ...string) (files []string) {
	t.Helper()
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules", "testdata"}, d.Name()):
			return filepath.SkipDir
		case !d.IsDir() && slices.ContainsFunc(endings, func(e string) bool { return strings.HasSuffix(path, e) }):
			files = append(files, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func textOf(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
