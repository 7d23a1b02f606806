//go:build e2e

package e2e

import (
	"os"

	labdisk "github.com/homeiac/homelab/lab/disk"
)

// buildTemplate makes template 9000 on pve1, as a person would.
func (l *lab) buildTemplate(content []byte) {
	l.t.Helper()
	if err := os.WriteFile(l.host("pve1", "packer.raw"), content, 0o644); err != nil {
		l.t.Fatal(err)
	}
	l.qm("pve1", "create", "9000", "--name", "packer", "--scsi0", "local:0,import-from=/packer.raw")
	l.qm("pve1", "template", "9000")
}

func imageFollowsItsTemplate(l *lab) {
	older := bootableImage(50, 2*mib)
	newer := bootableImage(51, 2*mib)
	images := doc{"golden": doc{"template": 9000}}
	guests := doc{"a": doc{"host": "pve2", "image": "golden"}}
	spec := l.specWithImages(images, guests)

	l.buildTemplate(older)
	before := l.snapshotVMs("9000")
	l.mustApply(spec, 0)
	l.mustBeMadeOf("a", older)
	l.mustBeAsBefore(before, "the copy", "9000")
	l.mustChangeNothing(spec)

	l.qm("pve1", "destroy", "9000")
	l.buildTemplate(newer)
	l.mustReport(l.mustChangeNothing(spec), "created from an older image: a")
	l.mustDo(0, "guests", "recreate", "a", "--destroy", "a")
	l.mustBeMadeOf("a", older)
	l.mustDo(0, "guests", "recreate", "--outdated", "--destroy", "a")
	l.mustBeMadeOf("a", newer)

	// A build with the same content outdates nobody, once that is known.
	l.qm("pve1", "destroy", "9000")
	l.buildTemplate(newer)
	l.mustDo(0, "images", "fetch")
	l.mustTouchNothing(l.mustDo(0, "guests", "recreate", "--outdated"))

	l.qm("pve1", "destroy", "9000")
	guests["b"] = doc{"host": "pve2", "image": "golden", "clone": "full"}
	l.mustApply(l.specWithImages(images, guests), 0)
	l.mustBeMadeOf("b", newer)
	l.mustBeHealthy("a", "b")
	l.buildTemplate(newer) // our own template has left its VMID free
	l.qm("pve1", "destroy", "9000")
}

func templateWithoutCloudInitFails(l *lab) {
	content := bootableImage(52, 2*mib)
	copy(content[labdisk.MarkerOffset:], labdisk.Marker+labdisk.WithoutCloudInit+"\x00")
	l.buildTemplate(content)
	spec := l.specWithImages(doc{"golden": doc{"template": 9000}}, doc{"a": doc{"host": "pve1", "image": "golden", "timeouts": doc{"boot": "30s"}}})
	l.mustReport(l.mustApply(spec, 3), "probably has no cloud-init")

	l.qm("pve1", "destroy", "9000")
	l.buildTemplate(bootableImage(53, 2*mib))
	l.mustDo(0, "guests", "recreate", "--outdated", "--destroy", "a")
	l.mustBeHealthy("a")
}
