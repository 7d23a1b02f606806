package spec

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const (
	shortHead    = "apiVersion: homelab/v1\nname: home\ndefaults: {sshKeys: [id.pub]}\n"
	shortCluster = shortHead + "guests: {a: {k3s: {role: server}}}\n"
)

// numberedLines formats a line with each number from 1 to n.
func numberedLines(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format+"\n", i+1)
	}
	return b.String()
}

// inlineFolder inlines a Spec whose folder of manifests has n files, each with the same text.
func inlineFolder(n int, text string) ([]byte, Faults) {
	list := func(path string) ([]string, error) {
		if path != "apps" {
			return nil, fs.ErrInvalid
		}
		return strings.Fields(numberedLines(n, "apps/m%d.yaml")), nil
	}
	read := func(path string) ([]byte, error) {
		if path == "id.pub" {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}

	inlined, _, _, faults := InlineFiles("homelab.yaml", []byte(shortCluster+"k3s: {manifests: [apps]}\n"), read, list)
	return inlined, faults
}

func TestLimitsOfGuestsAndManifestsApplyOnlyToANewSpec(t *testing.T) {
	for name, withItems := range map[string]func(n int) string{
		"written guests": func(n int) string { return shortHead + "guests:\n" + numberedLines(n, "  g%d: {}") },
		"counts": func(n int) string {
			return shortHead + fmt.Sprintf("guests: {a: {count: %d}, b: {count: 1}, c: {}}", n-2)
		},
		"guests in flow style": func(n int) string { return shortHead + "guests: {\n" + numberedLines(n, "  g%d: {},") + "}" },
		"objects": func(n int) string {
			return shortCluster + "k3s:\n  manifests:\n  - m: |\n" + numberedLines(n, "      --- {apiVersion: v1, kind: A, metadata: {name: a%d}}")
		},
		"manifests": func(n int) string {
			return shortCluster + "k3s:\n  manifests:\n" + numberedLines(n, `  - m%d: "{apiVersion: v1, kind: A}"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, faults := Parse("homelab.yaml", []byte(withItems(10_000)))
			expect.None(t, "faults at the limit", faults)

			above := []byte(withItems(10_001))
			_, faults = Parse("homelab.yaml", above)
			expect.Contains(t, fmt.Sprint(faults), "than the limit of 10000")

			_, faults = ParseStored("homelab.yaml", above)
			expect.None(t, "faults of the stored Spec", faults)
		})
	}
}

func TestFolderWithTooManyManifestsIsRefused(t *testing.T) {
	_, faults := inlineFolder(10_001, "{apiVersion: v1, kind: A, metadata: {name: a}}")
	expect.Contains(t, fmt.Sprint(faults), "more manifests or objects than the limit of 10000")
}

// The syntax error at the end would be reported if the text were parsed.
func TestLongListIsRefusedBeforeItIsParsed(t *testing.T) {
	for _, text := range []string{
		shortHead + "guests:\n" + numberedLines(10_001, "  g%d:\n    cpus: 1"),
		shortCluster + "k3s:\n  manifests:\n" + numberedLines(10_001, "  - m%d.yaml"),
	} {
		_, faults := Parse("homelab.yaml", []byte(text+"x-broken: {"))
		expect.Contains(t, fmt.Sprint(faults), "than the limit of 10000")
	}
}
