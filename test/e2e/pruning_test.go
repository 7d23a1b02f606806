//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// prunedLab is a lab with one guest, whose job has first run four days ago. test/years has the later nights.
type prunedLab struct {
	*lab
	ago    int      // the next night
	theirs []string // the archives that homelab must never delete
}

func TestNightOfPruning(t *testing.T) {
	runInParallel(t)
	n := &prunedLab{lab: newSteadyLab(t, options{hosts: 1, standalone: true}), ago: 4}
	n.addExportedNAS()
	n.applySpec(func(d doc) {
		d["heal"] = "auto" // the controller then checks more often
		d["backups"] = doc{"storage": "nas", "retention": "keep-last=3"}
		d["guests"] = doc{"web": doc{"host": "pve1", "vmid": 201, "options": doc{"agent": "enabled=1,freeze-fs-on-backup=0"}}}
		delete(d, "k3s")
	})
	expect.Contains(t, n.onHost("pve1", "qm config 201"), "freeze-fs-on-backup=0")
	stage := func(name string, run func()) {
		n.stage(name, func(l *lab) {
			outer := n.lab
			n.lab = l
			defer func() { n.lab = outer }()
			run()
		})
	}

	stage("a rename keeps the job's settings", func() {
		n.pass(3)
		n.theirs = n.archives()[:1]
		mustWrite(n.t, n.dump(n.theirs[0]+".notes"), n.read(n.theirs[0]+".notes")+" before the upgrade")
		n.pass(1)

		n.onHost("pve1", "pvesh set /cluster/backup/"+n.jobID()+" --storage nas --bwlimit 1000 --notes-template 'nightly {{guestname}}'")
		n.applySpec(func(d doc) { d["was"], d["name"] = d["name"], "renamed" })
		expect.Contains(n.t, n.readJobs("pve1"), "homelab-renamed-", "bwlimit 1000", "nightly {{guestname}} homelab-job-")
	})
	stage("the end of a backup starts the pruning, which spares the archives of others", func() {
		n.onHost("pve1", "pvesh create /cluster/backup --id mine --vmid 201 --storage nas --schedule 03:00 --prune-backups keep-all=1")
		n.fault("no-delete", "pve1/nas")
		n.pass(1)
		n.onHost("pve1", "pvesh delete /cluster/backup/mine")
		n.theirs = append(n.theirs, slices.DeleteFunc(n.archives(), func(name string) bool { return n.read(name+".notes") != "" })...)
		expect.Equal(n.t, "archives that are not homelab's", len(n.theirs), 2)
		n.eventually("status reports the failed pruning", func() (bool, string) {
			out := n.hlctl("status").String()
			return strings.Contains(out, "Archives could not be pruned or held"), out
		})

		n.fault("no-delete", "pve1/nas", "off")
		n.hlctl("volumes")
		n.awaitNights(0, 1, 2)
		n.mustSay(n.hlctl("runs"), 0, "prune archives")
		n.eventually("the next check ends that warning", func() (bool, string) {
			out := n.hlctl("status").String()
			return !strings.Contains(out, "Archives could not be pruned or held"), out
		})
	})
	stage("a manual backup is held without the flag, and doctor has no warning", func() {
		n.mustSay(n.hlctl("backup", "create", "nobody"), 1, "is not a guest")
		n.mustSay(n.hlctl("backup", "create", "web"), 0)
		manual := slices.Max(n.archives())
		expect.Equal(n.t, "the manual archive is protected", n.has(manual+".protected"), false)
		expect.Contains(n.t, n.read(manual+".notes"), "homelab-manual-")

		n.mustSay(n.hlctl("doctor"), 0, "never prunes 2 archives")
	})
	stage("the newest archive of a lost VM is held", func() {
		n.applySpec(func(d doc) {
			d["heal"] = "off"
			d["guests"] = doc{"web": doc{"host": "pve1", "vmid": 201}}
		})
		expect.Absent(n.t, n.onHost("pve1", "qm config 201"), "freeze-fs-on-backup")

		n.fault("backup-job", "pve1")
		n.onHost("pve1", "qm stop 201")
		n.onHost("pve1", "qm destroy 201")
		newest := slices.Max(n.archives())
		n.eventually("the archive is held", func() (bool, string) {
			out := n.hlctl("volumes").String()
			return strings.Contains(n.read(newest+".notes"), "homelab-before-loss"), out
		})
	})
}

func (n *prunedLab) applySpec(change func(doc)) {
	n.t.Helper()
	n.changeSpec(change)
	n.mustDo(0, "apply", "-f", n.spec)
}

func (n *prunedLab) jobID() string {
	return regexp.MustCompile(`homelab-\S+`).FindString(n.readJobs("pve1"))
}

// pass runs the jobs of the next nights.
func (n *prunedLab) pass(nights int) {
	n.t.Helper()
	n.ago -= nights
	n.fault("backup-job", "pve1", fmt.Sprint(nights), fmt.Sprint(n.ago+1))
}

func (n *prunedLab) dump(name string) string {
	return n.path("exports", n.net+".60", "backup", "dump", name)
}

func (n *prunedLab) read(name string) string {
	text, _ := os.ReadFile(n.dump(name)) // an archive may have no notes
	return string(text)
}

func (n *prunedLab) has(name string) bool {
	_, err := os.Stat(n.dump(name))
	return err == nil
}

// archives returns the names of the archives, oldest first.
func (n *prunedLab) archives() (names []string) {
	files, _ := filepath.Glob(n.dump("vzdump-*"))
	for _, file := range files {
		if strings.HasSuffix(file, ".vma") || strings.HasSuffix(file, ".zst") {
			names = append(names, filepath.Base(file))
		}
	}
	return names
}

// awaitNights waits until the storage has all archives that are not homelab's, and one of the job from each of those nights.
func (n *prunedLab) awaitNights(ago ...int) {
	n.t.Helper()
	n.eventually(fmt.Sprint("the job's archives are ", ago, " days old"), func() (bool, string) {
		var got []int
		for _, name := range slices.Backward(n.archives()) {
			began, _ := time.ParseInLocation("2006_01_02-15_04_05", regexp.MustCompile(`\d{4}_[\d_-]+`).FindString(name), time.Local)
			if !slices.Contains(n.theirs, name) {
				got = append(got, int(time.Since(began).Round(24*time.Hour).Hours()/24))
			}
		}
		return slices.Equal(got, ago), fmt.Sprint(got)
	})
	for _, name := range n.theirs {
		expect.Equal(n.t, name+" exists", n.has(name), true)
	}
}
