package spec

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const beforeDefaults = "apiVersion: homelab/v1\nname: home\nx-unused: &unused !other thing\ndefaults:\n  "

func TestExclamationMarkIsNeverDroppedUnnoticed(t *testing.T) {
	for text, refused := range map[string]bool{
		"verify:\n  - ! grep -q a b":                true,
		"verify:\r\n  - ! grep -q a b":              true,
		"verify: [echo ä, ! grep -q a b]":           true,
		"verify: [!grep -q a b]":                    true,
		"verify: [&a ! grep -q a b, *a]":            true,
		"verify: [*unused]":                         true,
		"user: !!hunter2":                           true,
		"cloudInit: {runcmd: [! [ -e /a ]]}":        true,
		`cloudInit: "runcmd:\n- ! grep -q a b\n"`:   true,
		`cloudInit: "runcmd:\n- '! grep -q a b'\n"`: false,
		"verify: ['! grep -q a b', test ! -e /a]":   false,
		"verify:\n  - |\n    ! grep -q a b":         false,
		"verify: !!seq [!!str true] # ! so":         false,
	} {
		_, faults := Parse("f", []byte(beforeDefaults+text))
		named := len(faults) == 1 && strings.HasSuffix(faults[0].Message, droppedMark)
		if !refused {
			mustBeNone(t, "faults of "+text, faults)
		} else if !named {
			t.Errorf("%s: want one fault about the exclamation mark, got:\n%s", text, faults)
		}
	}
}

func TestStoredSpecKeepsItsWrongMeaningAndSaysSo(t *testing.T) {
	stored, faults := ParseStored("f", []byte(beforeDefaults+"verify: [! grep -q a b]\nguests: {web: {}}"))
	mustBeNone(t, "faults", faults)

	plain, _ := Parse("f", []byte(beforeDefaults+"verify: [grep -q a b]\nguests: {web: {}}"))
	got, _ := json.Marshal(stored)
	want, _ := json.Marshal(plain)
	if string(got) != string(want) {
		t.Errorf("its digest would change:\n%s\n%s", got, want)
	}

	complete, faults := stored.Complete(&Choices{})
	mustBeNone(t, "faults", faults)
	expect.DeepEqual(t, "number of misread values", len(complete.Misread), 1)
}

func TestVerifyBlockWarnsIfOnlyLastLineCounts(t *testing.T) {
	for script, warns := range map[string]bool{
		"test -e /a\ntest -e /b\n":               true,
		"# it's a\ntest -e /a\ntest -e '/b'":     true,
		"set -e\n! test -e /a\ntest -e /b":       true,
		"set -eu\ntest -e /a\ntest -e /b":        false,
		"test -e /a\n# done\n":                   false,
		"test -e /a &&\ntest \\\n -e /b":         false,
		"test -e /a || exit 1\ntest -e /b":       false,
		"n=$(nproc)\ntest $n = 2":                false,
		"awk '\n/a/\n' /b |\n grep c":            false,
		"if test -e /a; then\n test -e /b\nfi\n": false,
	} {
		s, faults := Parse("f", []byte(beforeDefaults+"verify: ["+strconv.Quote(script)+"]"))
		mustBeNone(t, "faults", faults)
		expect.DeepEqual(t, "warning about "+script, strings.Contains(s.Warnings.String(), "last line"), warns)
		expect.DeepEqual(t, "script", s.Defaults.Verify[0], script)
	}
}
