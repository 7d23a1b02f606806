//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// shareStorage adds the NFS storage nas, whose folder is the same on all hosts.
func (l *lab) shareStorage() {
	l.t.Helper()
	must := func(err error) {
		if err != nil {
			l.t.Fatal(err)
		}
	}
	must(os.MkdirAll(l.path("nas/images"), 0o755))
	for _, host := range l.hostNames() {
		mount := l.host(host, "mnt/pve/nas")
		must(os.MkdirAll(filepath.Dir(mount), 0o755))
		must(os.Symlink(l.path("nas"), mount))
	}
	config := l.host("pve1", "etc/pve/storage.cfg")
	text, err := os.ReadFile(config)
	must(err)
	must(os.WriteFile(config, append(text, "\nnfs: nas\n\tserver 127.0.0.1\n\texport /nas\n\tpath /mnt/pve/nas\n\tcontent images,backup\n"...), 0o640))
}

func (l *lab) changeHostFaults(host string, change func(*node.Faults)) {
	l.t.Helper()
	h, err := pve.Open(l.path("hosts", host))
	if err == nil {
		err = h.Update(func(c *node.Config) { change(&c.Faults) })
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func hostsShareATemplate(l *lab) {
	t := l.t
	l.shareStorage()

	guests := doc{}
	with := func(name, host, disk string) string {
		guests[name] = doc{"host": host, "image": "lab", "state": "stopped", "clone": "linked", "disk": disk}
		return l.specWithImages(doc{"lab": doc{"url": "file:" + l.path("files/lab.img")}}, guests, func(d doc) {
			at(d, "defaults")["keep"] = 0
			for _, host := range at(d, "hosts") {
				at(host.(doc), "storage")["disks"] = "nas"
			}
		})
	}
	wantTemplates := func(want string) {
		t.Helper()
		var got []string
		for _, c := range l.templates() {
			_, size, _ := strings.Cut(c.text, "size=")
			got = append(got, c.host+" "+size[:2])
		}
		if strings.Join(got, ", ") != want {
			t.Fatalf("templates: %q, want %s", got, want)
		}
	}
	wantText := func(a runResult, text string) {
		t.Helper()
		if !strings.Contains(a.String(), text) {
			t.Fatalf("%q is missing\n%s", text, a)
		}
	}

	with("a", "pve1", "4GiB")
	with("b", "pve2", "4GiB")
	spec := with("c", "pve3", "4GiB")
	l.eventually("pvestatd reports the storage", func() (bool, string) {
		r := l.hlctl("plan", "-f", spec)
		return !strings.Contains(r.stdout, "is not active"), r.stdout
	})

	l.mustApply(spec, 0)
	wantTemplates("pve1 4G")
	for name, host := range map[string]string{"a": "pve1", "b": "pve2", "c": "pve3"} {
		c := l.confOf(name)
		if c.host != host {
			t.Errorf("%s: host = %v, want %v", name, c.host, host)
		}
		if want := "base-9000-disk-0"; !strings.Contains(c.text, want) {
			t.Errorf("%s: configuration = %q, want it to contain %q", name, c.text, want)
		}
	}
	l.mustChangeNothing(spec)

	// Without SSH between the nodes, nothing is destroyed.
	l.changeHostFaults("pve1", func(tr *node.Faults) { tr.NoNodeSSH = true })
	before := l.confOf("b").text
	wantText(l.mustDo(1, "guests", "recreate", "b", "--destroy", "b"), "pvecm updatecerts")
	if l.confOf("b").text != before {
		t.Error("b was changed")
	}
	spec = with("d", "pve2", "4GiB")
	wantText(l.apply(spec), "pvecm updatecerts")

	// A clone that ends on the template's node stays there.
	l.changeHostFaults("pve1", func(tr *node.Faults) {
		tr.NoNodeSSH = false
		tr.Die = "clone reserved"
	})
	wantText(l.apply(spec), "qm unlock 204; qm destroy 204")
	l.qm("pve1", "unlock", "204")
	l.qm("pve1", "destroy", "204")
	l.mustApply(spec, 0)
	l.mustDo(0, "guests", "recreate", "b", "--destroy", "b")
	wantTemplates("pve1 4G")

	// A smaller disk needs a smaller template.
	l.mustApply(with("e", "pve2", "2GiB"), 0)
	wantTemplates("pve1 4G, pve2 2G")

	// A guest does not wait for the host of a template.
	l.fault("host-off", "pve2")
	l.awaitState("pve2", "silent")
	l.apply(with("f", "pve3", "2GiB"))
	wantTemplates("pve1 4G, pve2 2G, pve3 2G")
	l.confOf("f")
	l.fault("host-on", "pve2")
	l.awaitOnline("pve2")

	l.mustDo(0, "destroy", "--all", "--confirm", "homelab")
	wantTemplates("")
	if left, _ := filepath.Glob(l.path("nas/images/*/*")); len(left) > 0 {
		t.Errorf("left on the storage: %q", left)
	}
}
