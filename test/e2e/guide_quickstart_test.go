//go:build e2e

package e2e

import (
	"bytes"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/creack/pty"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// installationPrompts are the confirmation and the passphrase, twice. The lab's hosts are installed already, and so init skips them.
const installationPrompts = 3

// followQuickStart types the quick start on a terminal, and counts what it asks of the reader.
func (g *guideReader) followQuickStart() {
	t := g.l.t
	keys, tty, err := pty.Open()
	expect.NoError(t, "pty.Open", err)
	defer keys.Close()
	defer tty.Close()
	person := &person{keys: keys, tty: tty, addresses: g.here.Replace("192.0.2.20-192.0.2.49")}
	g.person = person
	defer func() { g.person = nil }()

	// A YAML block would be an edit, unless it only shows what init has written.
	parts := partsOfPage(t, "quick-start.md")
	isYAML := func(p guidePart) bool { return p.language == "yaml" }
	g.addNAS()
	g.enlargePool()
	g.followParts(slices.DeleteFunc(slices.Clone(parts), isYAML), map[string]func(){
		"3. Run an application": func() {
			g.renameSpecAndShortenSoak()
			for _, part := range parts {
				if isYAML(part) {
					g.mustHaveInSpec(part.code)
				}
			}
		},
		"4. Back up the volume": func() {
			g.l.addVolumeIn("default", "server-1", "worker-1", "hello", k3s.StorageDir+"/pvc-hello_default_hello") // nothing runs in the lab's pods

			// The lab's files have no birth time, so a backup counts only after homelab has seen the folder.
			g.must("hlctl volumes")
		},
	})

	prompts := installationPrompts + person.prompts
	t.Logf("the quick start takes %d commands and %d prompts", g.commands, prompts)
	if g.commands > 12 || prompts > 6 {
		t.Error("want at most 12 commands and 6 prompts")
	}
}

// enlargePool gives the host room for the disks that the quick start shows.
func (g *guideReader) enlargePool() {
	h, err := pve.Open(g.l.path("hosts", "pve1"))
	expect.NoError(g.l.t, "Open", err)
	expect.NoError(g.l.t, "Update", h.Update(func(c *node.Config) {
		pool := slices.IndexFunc(c.Storages, func(s node.StorageConfig) bool { return s.Type == "lvmthin" })
		c.Storages[pool].TotalBytes = 1 << 40
	}))
}

// joinFleetOfLab gives the reader a clone, a USB disk, and the lab's fleet in place of the one that init would install.
func (g *guideReader) joinFleetOfLab() {
	clone, err := filepath.Abs("../..")
	expect.NoError(g.l.t, "Abs", err)
	g.must("ln -s " + clone + " src; mkdir -p ../usb .config/homelab; cp ../hlctl.yaml .config/homelab; cp ../pki/ca.pem .config/homelab/root-ca.pem")
	g.restoreSavedKeys()
}

// renameSpecAndShortenSoak gives the Spec the name that it has outside the lab, and saves the test time.
func (g *guideReader) renameSpecAndShortenSoak() {
	text := strings.NewReplacer("name: homelab", "name: home", "region: homelab", "region: home").Replace(g.l.read("reader/homelab.yaml"))
	mustWrite(g.l.t, g.dir+"/homelab.yaml", withDefaults(text, "timeouts: {soak: 1s}"))
}

func (g *guideReader) mustHaveInSpec(block string) {
	written := regexp.MustCompile(` +# .*`).ReplaceAllString(g.l.read("reader/homelab.yaml"), "")
	for line := range strings.Lines(g.here.Replace(strings.TrimPrefix(block, "# homelab.yaml\n"))) {
		expect.Contains(g.l.t, written, "\n"+line)
	}
}

// person answers the questions in the output that is written to it.
type person struct {
	keys      io.Writer
	tty       io.Reader
	addresses string
	prompts   int
}

func (p *person) Write(output []byte) (int, error) {
	var answer string
	switch {
	case bytes.HasSuffix(output, []byte("[y/N] ")):
		answer = "y"
	case bytes.HasSuffix(output, []byte("for DHCP: ")):
		answer = p.addresses
	default:
		return len(output), nil
	}

	p.prompts++
	_, err := io.WriteString(p.keys, answer+"\n")
	return len(output), err
}
