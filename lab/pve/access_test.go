package pve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func (w *world) pve(name string) string {
	data, _ := os.ReadFile(filepath.Join(w.Pmxcfs(), name))
	return string(data)
}

func (w *world) putPVE(name, text string) {
	w.Helper()
	if err := os.WriteFile(filepath.Join(w.Pmxcfs(), name), []byte(text), 0o640); err != nil {
		w.Fatal(err)
	}
}

const userCfg = `user:root@pam:1:0::::::
user:anna@pve:1:0::::::
token:anna@pve!ci:0:1::

group:family:anna@pve::

pool:home::101,201:local:

role:Watcher:VM.Audit,VM.Console:

acl:1:/vms/201:@family,anna@pve:PVEVMUser:
acl:0:/vms/201:anna@pve:Watcher:
acl:1:/vms/101:anna@pve:PVEVMUser:
`

// TestDestroyRemovesPoolEntryPermissionsAndFirewall: with and without --purge.
func TestDestroyRemovesPoolEntryPermissionsAndFirewall(t *testing.T) {
	for _, purge := range []string{"", "--purge"} {
		w := newWorld(t)
		w.mustRun("qm", "create", "201", "--name", "a")
		w.putPVE("user.cfg", userCfg)
		w.putPVE("firewall/201.fw", "[OPTIONS]\nenable: 1\n")
		w.putPVE("firewall/101.fw", "[OPTIONS]\nenable: 1\n")

		w.mustRun(strings.Fields("qm destroy 201 " + purge)...)
		got := w.pve("user.cfg")
		w.wantContains(got, "pool:home::101:local:\n", "acl:1:/vms/101:anna@pve:PVEVMUser:\n", "role:Watcher:")
		w.wantLacks(got, "/vms/201")
		w.wantText("201.fw", w.pve("firewall/201.fw"), "")
		w.wantText("101.fw", w.pve("firewall/101.fw"), "[OPTIONS]\nenable: 1\n")
	}
}

func TestReplicationJobForbidsADestroyWithoutPurge(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "201", "--name", "a")
	w.putPVE("replication.cfg", "local: 201-0\n\ttarget pve2\n\nlocal: 101-0\n\ttarget pve2\n")
	w.putPVE("jobs.cfg", "vzdump: all\n\tvmid 101,201\n\nvzdump: one\n\tschedule daily\n\tvmid 201\n\nvzdump: rest\n\texclude 201\n")

	got := w.try("qm", "destroy", "201")
	if got.code != 255 {
		t.Errorf("qm destroy: exit code %d, want 255", got.code)
	}
	w.wantText("stderr", got.stderr, "There is a replication job '201-0' for guest '201' - Please remove that first.\n")
	if w.conf("201") == "" {
		t.Fatal("the VM was destroyed, want it kept")
	}

	w.mustRun("qm", "destroy", "201", "--purge", "1")
	w.wantText("replication.cfg", w.pve("replication.cfg"), "local: 101-0\n\ttarget pve2\n")
	w.wantText("jobs.cfg", w.pve("jobs.cfg"), "vzdump: all\n\tvmid 101\n\nvzdump: rest\n")
}

func TestPoolsAndPermissionsAreSet(t *testing.T) {
	w := newWorld(t)
	w.putPVE("user.cfg", "user:anna@pve:1:0::::::\nuser:root@pam:1:0::::::\n")
	w.mustRun("pvesh", "create", "/pools", "--poolid", "home", "--comment", "all: of it")
	w.mustRun("qm", "create", "201", "--pool", "home")
	w.mustRun("qm", "create", "202")
	w.mustRun("pvesh", "set", "/pools", "--poolid", "home", "--vms", "202")
	w.mustRun("qm", "clone", "201", "203", "--pool", "home")
	w.mustRun("pvesh", "set", "/access/acl", "--path", "/vms/201", "--roles", "PVEVMUser,PVEAuditor", "--users", "anna@pve,root@pam", "--propagate", "0")

	want := "user:anna@pve:1:0::::::\nuser:root@pam:1:0::::::\n\n\npool:home:all%3A of it:201,202,203::\n\n\nacl:0:/vms/201:anna@pve:PVEAuditor,PVEVMUser:\n"
	if got := w.pve("user.cfg"); got != want {
		t.Errorf("user.cfg\n%s\nwant\n%s", got, want)
	}
	w.wantText("pools", w.mustRun("pvesh", "get", "/pools", "--output-format", "json"), `[{"comment":"all: of it","poolid":"home"}]`+"\n")

	for line, why := range map[string]string{
		"pvesh set /pools --poolid none --vms 201":                              "pool 'none' does not exist",
		"pvesh set /pools --poolid home --vms 201":                              "VM 201 is already a pool member",
		"pvesh set /pools --poolid home --delete 1 --vms 300":                   "VM 300 is not a pool member",
		"pvesh set /access/acl --path /vms/201 --roles Nobody --users root@pam": "role 'Nobody' does not exist",
		"pvesh set /access/acl --path /vms/201 --roles PVEVMUser --users x@pve": "user 'x@pve' does not exist",
		"pvesh set /access/acl --path /vms/201 --roles PVEVMUser --groups g":    "group 'g' does not exist",
		"pvesh set /access/acl --path /vms/201 --roles PVEVMUser":               "is required",
		"qm create 300 --pool none":                                             "pool 'none' does not exist",
	} {
		w.wantFailure(why, strings.Fields(line)...)
	}
}

func TestOpenConsoleIsATaskOfTheVM(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "201")
	closeConsole, err := w.OpenConsole(201)
	if err != nil {
		t.Fatal(err)
	}

	active := func() string {
		data, _ := os.ReadFile(w.Path("var/log/pve/tasks/active"))
		return string(data)
	}
	w.wantContains(active(), ":vncproxy:201:root@pam: 0\n")

	if err := closeConsole(); err != nil {
		t.Error(err)
	}
	w.wantContains(active(), ":vncproxy:201:root@pam: 1 ", " OK\n")

	if _, err := w.OpenConsole(999); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("OpenConsole(999) = %v, want an error about the missing VM", err)
	}
}
