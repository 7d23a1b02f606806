package setup

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/test/expect"
)

// A block with a part of the Spec would be pasted, and would repeat a section that init has written. So the quick start
// shows the Spec once, with lines that init writes.
func TestQuickStartShowsOnlyTheSpecThatInitWrites(t *testing.T) {
	page, err := os.ReadFile("../../docs/guide/quick-start.md")
	expect.NoError(t, "ReadFile", err)
	blocks := regexp.MustCompile("(?s)```yaml\n# homelab.yaml[^\n]*\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 1 {
		t.Fatalf("the quick start has %d blocks for homelab.yaml, want one", len(blocks))
	}

	host, err := txtar.ParseFile("testdata/hosts/fresh.txtar")
	expect.NoError(t, "ParseFile", err)
	written := strings.Replace(string(readScene(host).text(t)), "# range:", "range:", 1)

	note := regexp.MustCompile(`(\S) +# .*`)
	for line := range strings.Lines(blocks[0][1]) {
		expect.Contains(t, written, "\n"+note.ReplaceAllString(strings.TrimSuffix(line, "\n"), "$1"))
	}
}
