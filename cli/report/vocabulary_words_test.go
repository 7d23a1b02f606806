package report

import (
	"flag"
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/internal/xslices"
)

var update = flag.Bool("update", false, "write words.txt again")

// libraryErrors are the usual errors of Go's libraries and of Proxmox, whose sources are not searched.
const libraryErrors = `dial tcp udp lookup i/o timeout context deadline exceeded canceled unexpected EOF tls x509 handshake authority
	proxyconnect Get Head misbehaving Unauthorized Forbidden Gateway unable rpc Unavailable`

// plainWord skips what has a format verb, an address or an assignment in it.
var plainWord = regexp.MustCompile(`^(--|/)?[A-Za-z][A-Za-z0-9'./-]*$`)

// Not every new message must rewrite the list, since a missing word does no harm.
func TestVocabularyMatchesTheMessages(t *testing.T) {
	texts := []string{libraryErrors}
	for errno := syscall.EPERM; errno <= syscall.EDQUOT; errno++ {
		texts = append(texts, errno.Error())
	}
	for _, dir := range []string{"agent", "cli", "controller", "internal"} {
		texts = append(texts, sentencesIn(t, filepath.Join("..", "..", dir))...)
	}

	used := map[string]bool{}
	for field := range strings.FieldsSeq(strings.Join(texts, " ")) {
		if _, w, _ := splitPunctuation(field); plainWord.MatchString(w) {
			used[w] = true
		}
	}
	words := slices.DeleteFunc(slices.Sorted(maps.Keys(used)), func(w string) bool {
		lower := strings.ToLower(w[:1]) + w[1:]
		return lower != w && used[lower]
	})

	if *update {
		if err := os.WriteFile("words.txt", []byte(strings.Join(words, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if missing := xslices.Without(words, newVocabulary(nil).allows); len(missing) > len(words)/50 {
		t.Errorf("reports leave out %q; to add them: go test ./cli/report -run Vocabulary -update", missing)
	}
}

// sentencesIn returns the string literals with a space in the programs' code below a folder. It skips raw strings,
// which are help texts and scripts.
func sentencesIn(t *testing.T, dir string) (texts []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if forTests := strings.HasSuffix(path, "test") && d.Name() != "selftest"; d.IsDir() && (forTests || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}

		src, err := os.ReadFile(path)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(src)), src, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if kind == token.STRING && literal[0] == '"' && strings.Contains(literal, " ") {
				text, _ := strconv.Unquote(literal)
				texts = append(texts, text)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}
