package test

import (
	"go/ast"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// firstExpectedArgument has the functions with which the system tests look for text. Their arguments from this index on are that text.
var firstExpectedArgument = map[string]int{
	"Absent": 1, "Contains": 1, "awaitOnce": 1, "awaitResult": 0, "awaitStatus": 0, "awaitText": 0, "click": 0,
	"mustBeRefused": 1, "mustJudge": 4, "mustNeedAPerson": 2, "mustPrint": 2, "mustProtectWorker": 1, "mustRefuse": 2,
	"mustReport": 1, "mustSay": 2, "mustSee": 1, "receiveNotifications": 0, "refuseUpdate": 1, "says": 0, "tabShows": 0,
	"wantStderr": 1, "wantStdout": 1, "wantText": 0,
}

// assembledPhrases are put together while the product runs. Each has the parts that must occur in the product's source.
var assembledPhrases = map[string][]string{
	"To go back to this backup of web": {"To go back to this backup of"},
	"hlctl backup create web":          {"backup create"},
	"manual of backup create":          {"of backup create"},
	"B free":                           {"free"},
	"Finish the remaining work":        {"to finish the remaining work"},
	"GiB live":                         {"live"},
	"GiB on local":                     {"on"},
	"It has a new system disk":         {"has a new system disk"},
	"Proxmox backups of worker":        {"Proxmox backups of"},
	"Start its guests":                 {"to start its guests"},
	"Start the servers":                {"to start the servers"},
	"Storage local on":                 {"Storage %s on"},
	"The backup in":                    {"the backup in"},
	"Updates of homelab":               {"Updates of"},
	"and web has failed":               {"The last backup of %s has failed"},
	"count of node":                    {"count of"},
	"current SSH host key":             {"the guest's current", "SSH host key"},
	"do not reboot this host":          {"do not reboot this"},
	"done in":                          {"done", "in"},
	"downloaded k3s of release":        {"downloaded %s of release"},
	"file restored":                    {"restored"},
	"guest to restore":                 {"%s to restore"},
	"guests to restore":                {"%s to restore"},
	"hlctl guests start files":         {"guests start"},
	"hlctl images fetch lost":          {"images fetch"},
	"of fleet home":                    {"of fleet"},
	"on pve":                           {"on"},
	"only admin may":                   {"only %s may"},
	"output of qm disk move":           {"output of"},
	"qmstop by":                        {"by"},
	"repository test fails":            {"repository %s fails"},
	"server on embedded etcd":          {"on embedded etcd"},
	"set cpus":                         {"for the default set"},
	"unreachable since":                {"host unreachable", "since"},
	"updates pending on":               {"%s pending on"},
	"was renamed to files":             {"was renamed to"},

	"The cluster was restored from snapshot good": {"The cluster was restored from snapshot"},
	"the backup's settings for notifications":     {"the backup's settings for"},
	"the backup's settings for notifications the host keeps its own settings for metrics and the dashboard": {
		"the backup's settings for", "the host keeps its own settings for",
	},
}

// foreignPhrases are printed by another program, or are a test's own input.
var foreignPhrases = []string{
	"Cannot specify both", "Could not connect", "Curl error", "Node password rejected", "The burner is blocking the shutdown",
	"Unable to locate package", "Watchdog timeout", "condition met", "outside DHCP", "snapshots etcd", "unknown flag",
}

// testNames are names that the system tests give to their guests, storages, packages and so on. They look like words.
var testNames = []string{"aside", "db", "demo", "nas", "socat", "socta", "spare", "try", "unused"}

// value stands in a message for anything that is filled in while the product runs.
const value = "%s"

var (
	// plainWord is a word that is not a number, a flag, a path or a name such as pve1. Punctuation may surround it.
	plainWord = regexp.MustCompile(`^([("]?)([A-Za-z']+|k3s)([,.;:)"]*)$`)
	// messageWord is a word or a formatting verb.
	messageWord = regexp.MustCompile(`%?[\w']+`)
)

// The system tests take long, so a reworded message must fail here first.
func TestSystemTestsExpectOnlyPhrasesOfTheProduct(t *testing.T) {
	files := parseGoFiles(t)
	product := collectProductMessages(t, files)
	expected := collectExpectedPhrases(files)
	if len(expected) < 200 {
		t.Fatalf("only %d phrases were found", len(expected))
	}

	for _, phrase := range slices.Sorted(maps.Keys(expected)) {
		if slices.Contains(foreignPhrases, phrase) {
			continue
		}
		parts, assembled := assembledPhrases[phrase]
		if !assembled {
			parts = []string{phrase}
		}
		for _, part := range parts {
			if !containsPhrase(product, part) {
				t.Errorf("%s expects %q, but the product has no text %q\nreword the test too, or add the phrase to assembledPhrases or foreignPhrases",
					expected[phrase], phrase, part)
			}
		}
	}

	for _, listed := range slices.AppendSeq(slices.Clone(foreignPhrases), maps.Keys(assembledPhrases)) {
		if expected[listed] == "" {
			t.Errorf("no system test expects %q; remove it from this file", listed)
		}
	}
}

func TestPhraseIsFoundOnlyAsItIsWorded(t *testing.T) {
	product := normalizeMessage("Storage %s is not\n  mounted.") + normalizeMessage("it is full")
	for phrase, want := range map[string]bool{
		"is not mounted": true,
		"it is full":     true,
		"is not mount":   false,
		"Storage is not": false,
		"It is full":     false,
		"mounted it is":  false, // from two messages
	} {
		expect.Equal(t, phrase, containsPhrase(product, phrase), want)
	}

	expect.DeepEqual(t, "phrases", splitPhrases("Node k3s-2 is stopped: crashed, or shut down (by hand) on nas at 12:00"),
		[]string{"is stopped", "or shut down", "by hand"})
}

// collectExpectedPhrases returns the phrases that the system tests look for, each with a file that does.
func collectExpectedPhrases(files []file) map[string]string {
	expected := map[string]string{}
	for _, f := range files {
		if f.dir != "test/e2e" && f.dir != "test/kubernetes" {
			continue
		}
		for node := range ast.Preorder(f.ast) {
			for _, arg := range findExpectedArguments(node) {
				for _, phrase := range splitPhrases(joinLiterals(arg)) {
					expected[phrase] = f.name
				}
			}
		}
	}
	return expected
}

func findExpectedArguments(node ast.Node) []ast.Expr {
	call, ok := node.(*ast.CallExpr)
	if !ok {
		return nil
	}

	name, _ := call.Fun.(*ast.Ident)
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = method.Sel
	}
	first, known := firstExpectedArgument[name.String()]
	if !known || first > len(call.Args) {
		return nil
	}
	return call.Args[first:]
}

// splitPhrases returns the sequences of two or more plain words in a text. Punctuation ends a sequence.
func splitPhrases(text string) (phrases []string) {
	var marked strings.Builder
	for word := range strings.FieldsSeq(text) {
		m := plainWord.FindStringSubmatch(word)
		if m == nil || slices.Contains(testNames, m[2]) {
			marked.WriteString("\n")
			continue
		}

		if m[1] != "" {
			marked.WriteString("\n")
		}
		marked.WriteString(" " + m[2])
		if m[3] != "" {
			marked.WriteString("\n")
		}
	}

	for line := range strings.Lines(marked.String()) {
		if phrase := strings.TrimSpace(line); strings.Contains(phrase, " ") {
			phrases = append(phrases, phrase)
		}
	}
	return phrases
}

// collectProductMessages returns the text of the product's strings, pages and scripts. Comments in Go code do not count.
func collectProductMessages(t *testing.T, files []file) string {
	t.Helper()
	var messages strings.Builder
	notProduct := []string{"docs", "lab", "test"}
	for _, f := range files {
		if f.test || isInTrees(f.dir, notProduct) {
			continue
		}
		for node := range ast.Preorder(f.ast) {
			if text := joinLiterals(node); text != value {
				messages.WriteString(normalizeMessage(text))
			}
		}
	}

	for _, name := range filesWith(t, ".html", ".js", ".sh", "postinst", "postrm", "prerm") {
		if !isInTrees(strings.TrimPrefix(name, "../"), notProduct) {
			messages.WriteString(normalizeMessage(textOf(t, name)))
		}
	}
	return messages.String()
}

// joinLiterals returns the text of a string literal or of a concatenation, with value in place of any other expression.
func joinLiterals(node ast.Node) string {
	switch n := node.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return joinLiterals(n.X) + joinLiterals(n.Y)
		}
	}
	return value
}

// normalizeMessage returns one line with the words of a message, and a space before and after each word.
func normalizeMessage(text string) string {
	words := messageWord.FindAllString(text, -1)
	return " " + strings.Join(words, " ") + " \n"
}

func containsPhrase(messages, phrase string) bool {
	return strings.Contains(messages, " "+phrase+" ")
}
