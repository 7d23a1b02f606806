//go:build kubernetes

package kubernetes

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRecreationKeepsTheFilesOfAWorkerThatWasBuiltByHand(t *testing.T) {
	const mediaURL, recreate = "http://10.77.0.106:8081/", "guests recreate media --yes --destroy media"
	c := useCluster(t)
	usual := c.must("cat", "homelab.yaml")
	t.Cleanup(func() {
		c.writeFile("homelab.yaml", usual)
		c.hlctl(0, apply)
		c.hlctl(0, "guests delete media --yes --destroy media")
	})

	vm := foreignVM{"media", "pve3", "106"}
	c.script("foreign-vm.sh", vm.name, vm.host, vm.vmid)
	c.awaitFirstBoot(vm)
	c.must("hl-lab", "qm", labDir, vm.host, "set", vm.vmid, "--scsi1", "local:1")
	c.must(vm.ssh("sh -eu /run/site/shared/scripts/hand-built-worker.sh " + c.mustInGuest("server-1", "cat /var/lib/rancher/k3s/server/token"))...)
	c.removeAtEnd("media")
	c.applyTemplate("media.yaml", nil)
	expect.Contains(t, c.awaitAnswer(mediaURL), "photos")

	c.hlctl(0, "import 106 --write -f homelab.yaml")
	imported := c.must("cat", "homelab.yaml")
	expect.Contains(t, imported, "image: debian-13", "name: media.home.test")
	expect.Absent(t, imported, "ciuser")
	imported = withSiteImage(imported)
	c.writeFile("homelab.yaml", strings.Replace(imported, ", mount: /srv/media", "", 1))
	c.hlctl(0, "guests adopt media -f homelab.yaml --yes")
	c.hlctl(0, apply)
	c.hlctl(3, recreate, "mount: /srv/media")

	c.writeFile("homelab.yaml", imported)
	c.hlctl(0, apply, "nothing to do")
	c.hlctl(0, recreate)
	c.mustInGuest("media", "grep x-homelab /etc/fstab")
	expect.Contains(t, c.awaitAnswer(mediaURL), "photos")
}
