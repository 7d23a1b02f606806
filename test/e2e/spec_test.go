//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/test/expect"
)

// doc is a part of a Spec.
type doc = map[string]any

// writeEditedSpec writes a copy of a Spec with changes and returns its path.
func (l *lab) writeEditedSpec(spec string, change func(doc)) string {
	l.t.Helper()
	data, err := os.ReadFile(spec)
	if err != nil {
		l.t.Fatal(err)
	}
	var d doc
	if err := yaml.Unmarshal(data, &d); err != nil {
		l.t.Fatal(err)
	}
	change(d)
	if data, err = yaml.Marshal(d); err != nil {
		l.t.Fatal(err)
	}
	path := l.path(fmt.Sprintf("spec-%d.yaml", specsWritten.Add(1)))
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(path, data, 0o644))
	return path
}

// at returns a part of a Spec by its keys.
func at(d doc, keys ...string) doc {
	for _, k := range keys {
		d = d[k].(doc)
	}
	return d
}

// merge writes the keys of a change into a document.
func merge(into, change doc) {
	for key, value := range change {
		below, ok := into[key].(doc)
		if sub, is := value.(doc); is && ok {
			merge(below, sub)
		} else {
			into[key] = value
		}
	}
}

// oneServer makes all guests except the first workers, which join faster.
func oneServer(d doc) {
	for name := range at(d, "guests") {
		if name != "k3s-1" {
			at(d, "guests", name)["k3s"] = doc{"role": "agent"}
		}
	}
}

// specsWritten gives each edited Spec a file of its own.
var specsWritten atomic.Int64

// withShortTimeouts returns a copy of the Spec with short timeouts and further changes.
func (l *lab) withShortTimeouts(spec string, changes ...func(doc)) string {
	l.t.Helper()
	return l.writeEditedSpec(spec, func(d doc) {
		at(d, "defaults")["timeouts"] = doc{"boot": "30s", "cloudInit": "30s", "join": "1m", "unwellAfter": "2s", "soak": "1s"}
		for _, change := range changes {
			change(d)
		}
	})
}

// sameStorage gives all hosts one type of storage for disks, so that Proxmox can migrate between them.
func sameStorage(d doc) {
	for name := range at(d, "hosts") {
		at(d, "hosts", name, "storage")["disks"] = "local"
	}
}

func withRenamedGuest(old, name string) func(doc) {
	return func(d doc) {
		guests := at(d, "guests")
		guests[name] = guests[old]
		at(guests, old)["was"] = old
		delete(guests, old)
	}
}

// newSteadyLab starts a lab whose Nodes stay Ready while a busy machine delays their heartbeats.
func newSteadyLab(t *testing.T, o options) *lab {
	t.Helper()
	o.more = append(o.more, "--node-grace", "15s")
	l := newLab(t, o)
	l.changeSpec(withTimeout("soak", "1s"))
	return l
}

// changeSpec edits the lab's own Spec, so that later stages see the changes.
func (l *lab) changeSpec(changes ...func(doc)) {
	l.t.Helper()
	for _, change := range changes {
		expect.NoError(l.t, "os.Rename", os.Rename(l.writeEditedSpec(l.spec, change), l.spec))
	}
}

// applyChanges runs changeSpec and an apply, which must succeed.
func (l *lab) applyChanges(changes ...func(doc)) runResult {
	l.t.Helper()
	l.changeSpec(changes...)
	return l.mustApply(l.spec, 0)
}

func withTimeout(key, value string) func(doc) {
	return func(d doc) { at(d, "defaults", "timeouts")[key] = value }
}

func withGuestKeys(guest string, keys doc) func(doc) {
	return func(d doc) { merge(at(d, "guests"), doc{guest: keys}) }
}

func withK3sKeys(keys doc) func(doc) {
	return func(d doc) { merge(at(d, "k3s"), keys) }
}

func withDataDisks(guests ...string) func(doc) {
	return func(d doc) {
		for _, guest := range guests {
			at(d, "guests", guest)["dataDisks"] = []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB"}}
		}
	}
}

// withoutCluster keeps the lab's guests, and installs k3s in none of them.
func withoutCluster(d doc) {
	delete(d, "k3s")
	for name := range at(d, "guests") {
		delete(at(d, "guests", name), "k3s")
	}
}
