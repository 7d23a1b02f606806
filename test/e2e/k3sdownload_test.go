//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"

	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/wan"
)

// k3s comes from the WAN once, also over a line that breaks. A wrong file reaches no guest, a recreation needs no WAN,
// and guests download k3s by themselves where the hosts cannot.
func TestK3sIsDownloadedOnce(t *testing.T) {
	runInParallel(t)
	const first, second, third = "v1.35.0+k3s1", "v1.35.1+k3s1", "v1.35.2+k3s1"
	internet := newInternet(t)
	site := wan.NewK3s(labk3s.InstallScript)
	internet.mux.Handle("/k3s/", site)
	binary := func(version string) []byte { return append(labk3s.StandInBinary(version), strings.Repeat("k", mib)...) }
	for _, version := range []string{first, second, third} {
		site.Publish(version, binary(version), []byte("the images of "+version))
	}

	once := func(version string) {
		t.Helper()
		if got, want := site.File(version, wan.K3sBinary).Count(), int64(len(binary(version))); got != want {
			t.Errorf("the WAN sent %d bytes of k3s %s, which has %d", got, version, want)
		}
	}

	l := newLab(t, options{hosts: 2})
	spec := func(version string, images bool) string {
		return l.writeEditedSpec(l.withShortTimeouts(l.spec), func(d doc) {
			source := doc{"script": internet.url(wan.K3sScript), "releases": internet.url(wan.K3sReleases)}
			if images {
				source["images"] = "release"
			}
			at(d, "k3s")["version"] = version
			at(d, "k3s")["source"] = source
		})
	}
	prints := func(guest, script, want string) {
		t.Helper()
		if r := l.hlctl("exec", guest, "--", "sh", "-c", script); r.stdout != want {
			t.Errorf("in %s, %s: want %q: %s", guest, script, want, r)
		}
	}
	const archivesAndStaged = "cat /var/lib/rancher/k3s/agent/images*/*; ls /var/lib/hl/k3s-next"

	site.File(first, wan.K3sBinary).Change(func(s *wan.Server) { s.DropEvery = 400 << 10 })
	l.mustReport(l.mustApply(spec(first, false), 0), "downloaded k3s of release "+first)
	once(first)
	prints("k3s-2", archivesAndStaged, "the images of "+first)
	l.mustChangeNothing(spec(first, true))
	if r := l.hlctl("images"); strings.Contains(r.stdout, "k3s") {
		t.Errorf("a release is listed as an image: %s", r)
	}

	// With the WAN down, a host whose copy is damaged takes that of the other.
	site.Down.Store(true)
	copied := l.path("hosts", "pve2", "agent", "state", "k3s", first, "k3s-"+sha256Of(binary(first))[:12]+".file")
	if err := os.WriteFile(copied, binary(second), 0o644); err != nil {
		t.Fatal(err)
	}
	l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2")
	site.Down.Store(false)

	site.File(second, wan.K3sBinary).Change(func(s *wan.Server) { s.Replace(binary(third)) })
	l.mustReport(l.mustApply(spec(second, true), 3), "k3s "+second+" does not match its published checksum")
	prints("k3s-2", archivesAndStaged, "the images of "+first)
	if got := l.versions(); got != first {
		t.Errorf("after a wrong checksum, the Nodes run %s", got)
	}

	site.Publish(second, binary(second), []byte("the images of "+second))
	l.inGuest("k3s-2", "mkdir -p /usr/share/selinux /etc/selinux; echo SELINUX=enforcing >/etc/selinux/config") // it needs k3s-selinux
	l.mustApply(spec(second, true), 0)
	once(second)
	prints("k3s-2", archivesAndStaged, "the images of "+second)

	site.GuestsOnly.Store(true)
	l.mustReport(l.mustApply(spec(third, true), 3), "the host cannot download the images of k3s "+third, "403")
	l.mustReport(l.mustApply(spec(third, false), 0), "cannot download k3s "+third+", so its nodes download it directly", "403")
	if got := l.versions(); got != third {
		t.Errorf("the Nodes run %s", got)
	}
}
