//go:build e2e

package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// The release installs three hosts from its own package, and builds a cluster. The current hlctl then upgrades that fleet while
// one host is off.
func TestReleasedFleetIsUpgraded(t *testing.T) {
	runInParallel(t)
	forEachRelease(t, func(t *testing.T, r release) {
		s := releasedSite{newSite(t, 3), r}
		var answers jsonByCommand
		var metrics series

		s.stage("the release builds a cluster", releasedSite.buildCluster)
		if r.isLast {
			s.stage("commands and flags still exist", releasedSite.mustStillOfferCommands)
			s.stage("the release prints JSON and metrics", func(s releasedSite) {
				answers = s.releasedAnswers()
				metrics = s.scrapeMetrics()
			})
		}
		s.stage("the current hlctl is refused", releasedSite.mustRefuseCurrentHlctl)
		s.stage("hosts are upgraded while one is off", releasedSite.upgradeWithHostOff)
		s.stage("that host returns, and is upgraded alone", releasedSite.upgradeLateHost)
		if r.isLast {
			s.stage("JSON and metrics have lost nothing", func(s releasedSite) {
				s.mustStillAnswer(answers)
				s.mustHlctl("guests", "restart", "k3s-2", "--yes") // the metrics of steps begin with the first step
				s.mustStillExport(metrics)
			})
			s.stage("recover works through the release's agents", releasedSite.recoverThroughReleasedAgents)
		}
	})
}

func (s releasedSite) buildCluster() {
	s.mustSay(s.releasedHlctl("init", "homelab", "--controller", "c1@"+s.machines[0].address, "--out", s.path("home", "homelab.yaml")), 0)
	for _, m := range s.machines {
		s.mustSay(s.releasedHlctl("hosts", "add", "root@"+m.address, "--from", filepath.Dir(s.release.pack.file), "--checksum", s.release.pack.sha256), 0)
	}
	if s.release.isLast {
		s.enableMetrics()
	} else {
		s.machines[0].mustRunAsRoot("pvesm set local --content backup,images,import,iso,rootdir,vztmpl,snippets") // the release cannot do that
	}

	edited := s.writeEditedSpec(s.spec, func(d doc) { at(d, "defaults", "timeouts")["soak"] = "1s" })
	expect.NoError(s.t, "Rename", os.Rename(edited, s.spec))
	s.mustSay(s.releasedHlctl("apply", "-f", s.spec, "--yes"), 0)
	s.mustSay(s.releasedHlctl("k3s", "snapshot", "--yes"), 0)
	s.mustSay(s.releasedHlctl("token", "create", "pve8", "--address", s.net+".8"), 0)
	if s.release.isLast {
		s.mustSay(s.releasedHlctl("backup", "create"), 0)
	}
}

func (s releasedSite) mustRefuseCurrentHlctl() {
	refusal := []string{"the controller has version " + s.release.commit, "hlctl hosts upgrade", "git checkout " + s.release.commit + " && make install"}
	for _, command := range [][]string{
		{"plan", "-f", s.spec}, {"status"}, {"guests", "restart", "k3s-1", "--yes"}, {"hosts", "remove", "pve3", "--yes"},
		append([]string{"hosts", "add", "root@" + s.machines[1].address}, s.packageFlags("1.0")...),
	} {
		s.mustSay(s.hlctl(command...), 1, refusal...)
	}

	for _, command := range []string{"hosts", "pause", "resume", "trust", "trust revoke " + strings.Repeat("7a", 16)} {
		s.mustHlctl(strings.Fields(command)...)
	}
	if s.release.isLast {
		s.mustSay(s.hlctl("spec"), 0, "k3s-3")
	}
}

func (s releasedSite) upgradeWithHostOff() {
	vms := []int{s.machines[0].kvmPID(201), s.machines[1].kvmPID(202)}
	s.machines[2].powerOff()
	s.awaitState("pve3", "silent")

	u, _ := s.upgrade(3, s.packageFlags("1.0"))
	from := "0.0~" + s.release.commit
	expect.Equal(s.t, "upgrade", u.results(), "pve1 "+from+"->1.0 upgraded, pve2 "+from+"->1.0 upgraded, pve3 -> skipped")
	expect.DeepEqual(s.t, "processes of the VMs", []int{s.machines[0].kvmPID(201), s.machines[1].kvmPID(202)}, vms)

	for _, command := range []string{"guests", "plan -f " + s.spec, "hosts remove pve2 --yes"} {
		s.mustSay(s.releasedHlctl(strings.Fields(command)...), 1, "the controller has version", "&& make install")
	}
	s.mustSay(s.releasedHlctl("hosts"), 0, "pve3")
}

func (s releasedSite) upgradeLateHost() {
	m := s.machines[2]
	m.powerOn()
	m.awaitUp()
	s.eventually("pve3 answers with the release's version", func() (bool, string) {
		r := s.hlctl("status")
		return strings.Contains(r.stdout, "pve3 is not managed until it is upgraded"), r.String()
	})
	s.survivingProcesses() // its server has started with the host, and is a healthy member again
	s.mustSay(s.hlctl("plan", "-f", s.spec), 3, "hlctl hosts upgrade pve3")
	s.mustSay(s.hlctl("doctor"), 3, "hlctl hosts upgrade pve3")
	s.mustHlctl("trust", "rotate-gossip")

	before := s.survivingProcesses()
	s.mustHlctl(append([]string{"hosts", "upgrade", "pve3"}, s.packageFlags("1.0")...)...)
	s.mustBeHealthy(guestNames(3)...)
	s.mustSay(s.hlctl("plan", "-f", s.spec), 0, "nothing to do")
	if now := s.survivingProcesses(); !maps.Equal(now, before) {
		s.t.Errorf("before: %v\nnow:    %v", before, now)
	}
}

// recoverThroughReleasedAgents gives all hosts the release again, loses the controller, and recovers on another host.
func (s releasedSite) recoverThroughReleasedAgents() {
	s.mustHlctl("backup", "create")
	s.machines[0].mustRunAsRoot("systemctl disable --now hl-controller")
	for _, m := range s.machines {
		m.mustRunAsRoot("dpkg -i /var/cache/homelab/" + filepath.Base(s.release.pack.file))
	}

	m := s.machines[1]
	pack := s.packageFlags("1.0")
	r := s.hlctl("recover", "root@"+m.address, "--yes", "--package", pack[1], "--checksum", pack[3])
	s.mustSay(r, 0, "with the backup of", "-> 1.0 on pve2", "hlctl hosts upgrade pve1 pve3")
	expect.Contains(s.t, m.mustRunAsRoot("dpkg-query -W homelab"), "\t1.0")

	s.mustHlctl(append([]string{"hosts", "upgrade", "pve1", "pve3"}, pack...)...)
	s.mustBeHealthy(guestNames(3)...)
	s.mustChangeNothing(s.spec)
}
