package resolve_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// backUp returns the function that gives the controller its present records back, as hlctl recover does.
func (f *fleet) backUp() (restore func()) {
	last := f.last
	written := f.written
	guests := maps.Clone(f.Records)
	return func() {
		f.last = last
		f.written = written
		f.Records = maps.Clone(guests)
		for name, rec := range f.Records {
			if err := records.MarkRestored(name).Change(&rec); err != nil {
				f.t.Fatalf("restore the record of %s: %v", name, err)
			}
			f.Records[name] = rec
		}
	}
}

func (f *fleet) vm(guest string) *plantest.VM {
	return f.Hosts[f.Records[guest].Host].VMs[f.Records[guest].VMID]
}

func TestPlanIsEmptyAfterRestoreOfOlderBackup(t *testing.T) {
	const a, b = "{size: 2G, mount: /a}", "{size: 2G, mount: /b}"
	disks := func(list ...string) string { return "  db: {dataDisks: [" + strings.Join(list, ", ") + "]}\n" }
	for name, specs := range map[string][]string{ // the backup has the first Spec
		"a new data disk":            {disks(), disks(a)},
		"two equal data disks":       {disks(), disks(a), disks(b, a)},
		"one without a mount":        {disks(), disks("{size: 2G}")},
		"another data disk":          {disks(a), disks(), disks(b)},
		"a data disk has left":       {disks(a, b), disks(b)},
		"another mount":              {disks(a, "{size: 3G}"), disks(b, "{size: 3G}")},
		"sizes that were stated":     {"  db: {}\n", "  db: {cpus: 5, memory: 3G, disk: 100G}\n", "  db: {}\n"},
		"another address":            {"  db: {}\n", "  db: {networks: [{network: lan, ip: 192.0.2.77}]}\n"},
		"an address that was stated": {"  db: {}\n", "  db: {networks: [{network: lan, ip: 192.0.2.77}]}\n", "  db: {}\n"},
		"a second interface":         {"  db: {}\n", "  db: {networks: [lan, lan]}\n"},
		"a move":                     {"  db: {}\n", "  db: {host: pve1}\n", "  db: {}\n"},
		"more guests":                {"  db: {count: 1}\n", "  db: {count: 3}\n"},
		"fewer guests":               {"  db: {count: 3, k3s: {role: agent}}\n", "  db: {count: 1, k3s: {role: agent}}\n"},
		"a guest has joined":         {"  db: {}\n", "  db: {k3s: {role: agent}}\n"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 2)
			text := func(i int) string { return head + lan + "guests:\n  server: {k3s: {role: server}}\n" + specs[i] }
			f.apply(text(0))
			restore := f.backUp()
			for i := range specs {
				f.apply(text(i))
			}
			present := text(len(specs) - 1)
			want := plan.SpecDigest(f.last)

			restore()
			sp, r := f.mustResolve(present)
			if plan.SpecDigest(sp) != want {
				t.Fatalf("new choices = %v, want the same Spec as before the restore\n%s", r.New, questionsAndNotes(r))
			}
			f.Spec = sp
			if p := f.Plan(); len(p.GetSteps()) > 0 {
				t.Fatalf("it plans %v", p.GetSteps())
			}

			f.apply(present)
			wantSettled(t, f.apply(present))
			expect.Equal(t, "the record of db is stale", f.Records["db"].Stale, false)
			expect.Equal(t, "the record of server is stale", f.Records["server"].Stale, false)
		})
	}
}

func TestUnsetVersionFollowsClusterAfterRestoreOfOlderBackup(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)
	restore := f.backUp()
	for _, m := range f.Nodes {
		m.Version = "v1.35.1+k3s1"
	}
	if sp, _ := f.resolve(sevenLines); sp.K3s.Version != "v1.35.0+k3s1" {
		t.Errorf("with present records, the choice becomes %s", sp.K3s.Version)
	}

	restore()
	sp, r := f.mustResolve(sevenLines)
	expect.Equal(t, "version after the restore", sp.K3s.Version, "v1.35.1+k3s1")
	expect.Contains(t, fmt.Sprint(r.New), "the version that the cluster runs")
}

func TestLowerCountRetainsDataDiskMissingFromOlderBackup(t *testing.T) {
	f := newFleet(t, 1)
	db := func(count int, disks string) string {
		return head + fmt.Sprintf("guests:\n  db: {count: %d, dataDisks: [%s]}\n", count, disks)
	}
	f.apply(db(2, ""))
	restore := f.backUp()
	f.apply(db(2, "{size: 2G, mount: /a}"))
	restore()
	f.apply(db(1, "{size: 2G, mount: /a}")) // the model refuses to lose a data disk
	if f.vm("db-2") != nil {
		t.Fatal("db-2 is not deleted")
	}
	f.apply(db(2, "{size: 2G, mount: /a}"))
	if got := f.vm("db-2").DataDisks["scsi1"]; got != f.Data["db-2"]["scsi1"] {
		t.Errorf("it returns with the disk %q", got)
	}
}

func TestDiskThatAPersonAttachedIsNoDataDisk(t *testing.T) {
	for _, c := range []struct {
		restored   bool
		disk, want string // an empty want means that a question is expected
	}{
		{false, "{size: 2G, mount: /a}", "scsi2"},
		{false, "{size: 2G}", "scsi2"},
		{true, "{size: 3G, mount: /a}", "scsi2"},
		{true, "{size: 2G, mount: /a}", ""},
	} {
		f := newFleet(t, 1)
		f.apply(head + "guests:\n  db: {}\n")
		f.vm("db").Hardware.DataDisks = []*homelabv1.Disk{{Slot: "scsi1", Storage: "local", SizeBytes: 2 << 30}}
		if c.restored {
			f.backUp()()
		}
		if sp, r := f.resolve(head + "guests:\n  db: {dataDisks: [" + c.disk + "]}\n"); slotsOf(sp, "db") != c.want {
			t.Errorf("%+v: slots = %q, want %q\n%s", c, slotsOf(sp, "db"), c.want, questionsAndNotes(r))
		}
	}
}
