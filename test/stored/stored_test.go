package stored

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/agent/cluster"
	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

var update = flag.Bool("update", false, "write the goldens")

var discard = slog.New(slog.DiscardHandler)

// opener opens the data of one release, and reports what the present programs find there.
type opener struct {
	t       *testing.T
	fixture *txtar.Archive
	report  strings.Builder
}

func TestStoredDataOfEachReleaseOpens(t *testing.T) {
	for _, release := range listReleases(t) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			fixture, err := txtar.ParseFile(fixturePath(release))
			if err != nil {
				t.Fatalf("%v\nEach release needs a fixture. To record it, see: go doc ./test/stored", err)
			}

			o := &opener{t: t, fixture: fixture}
			guests := o.openStore()
			o.openBackup()
			o.openAgentState()
			o.verifyMarks(guests)

			golden := filepath.Join("testdata", release+".golden")
			if *update {
				check(t, os.WriteFile(golden, []byte(o.report.String()), 0o644))
			}
			want, err := os.ReadFile(golden)
			check(t, err)
			if diff := cmp.Diff(string(want), o.report.String()); diff != "" {
				t.Errorf("%s (-want +got):\n%s", golden, diff)
			}
		})
	}
}

func (o *opener) printf(format string, args ...any) { fmt.Fprintf(&o.report, format+"\n", args...) }

// files returns the files whose names begin with prefix, without that prefix.
func (o *opener) files(prefix string) (found []txtar.File) {
	for _, f := range o.fixture.Files {
		if name, ok := strings.CutPrefix(f.Name, prefix); ok {
			found = append(found, txtar.File{Name: name, Data: f.Data})
		}
	}
	return found
}

func (o *opener) open(dir string) *store.Store {
	s, err := store.Open(o.t.Context(), store.Config{Dir: dir, Fleet: fleet, Controller: "controller-1", Log: discard, NoSync: true})
	check(o.t, err)
	return s
}

// openStore starts twice with the release's records, and returns the guests.
func (o *opener) openStore() map[string]records.Guest {
	t := o.t
	dir := t.TempDir()
	written := parseKeyValues(o.files(storeFile)[0].Data)
	withEtcd(t, dir, func(client *clientv3.Client) {
		for key, value := range written {
			_, err := client.Put(t.Context(), keyPrefix+key, string(value))
			check(t, err)
		}
	})

	o.open(dir).Close()
	migrated, revision := readStore(t, dir)
	o.printf("-- store --")
	o.reportMigration(written, migrated)

	s := o.open(dir)
	guests := o.reportRecords(s)
	s.Close()
	_, again := readStore(t, dir)
	expect.Equal(t, "revision after the second migration", again, revision)
	return guests
}

// reportMigration checks the migrated records, and lists those that have changed.
func (o *opener) reportMigration(before, after keyValues) {
	expect.Contains(o.t, string(before.format()), password)
	expect.Absent(o.t, string(after.format()), password)
	checkDecodesStrictly(o.t, after)

	for _, key := range before.sortedKeys() {
		if _, kept := after[key]; !kept {
			o.printf("deleted %s", key)
		}
	}
	for _, key := range after.sortedKeys() {
		if bytes.Equal(before[key], after[key]) {
			continue
		}
		if strings.HasPrefix(key, "events/") {
			expect.Contains(o.t, string(before[key]), command) // any other event must stay as it is
		}

		if bytes.Equal(before["goal"], after[key]) {
			o.printf("moved goal to %s", key)
			continue
		}

		var compact bytes.Buffer // protojson varies its spaces
		check(o.t, json.Compact(&compact, after[key]))
		o.printf("migrated %s %s", key, &compact)
	}
}

// reportRecords reads a store as the controller does, and returns the guests.
func (o *opener) reportRecords(s *store.Store) map[string]records.Guest {
	ctx := o.t.Context()
	set, err := new(specs.Registry).Read(ctx, s.Specs, discard)
	check(o.t, err)
	for _, one := range set.All {
		record, err := s.Cluster.Get(ctx, one.ID)
		check(o.t, err)
		o.printf("Spec %s: guests %v, complete %t, set aside %t, first server %q", one.Name, slices.Sorted(slices.Values(one.Guests())),
			one.Complete != nil, one.SetAside, record.GetFirstGuest())
		for _, g := range one.Goals {
			o.printf("goal of %s: %q by %s, %d more phases, confirmed %t", one.Name, g.What, g.By, len(g.Stages), g.Confirmed != nil)
		}
	}

	guests, err := s.Guests.All(ctx)
	check(o.t, err)
	for _, name := range slices.Sorted(maps.Keys(guests)) {
		g := guests[name]
		o.printf("guest %s: VM %d on %s, generation %d, joined %t, addresses %v", name, g.VMID, g.Host, g.Generation, g.Joined, g.Addresses)
	}

	runs, err := s.Runs.Latest(ctx, 100)
	check(o.t, err)
	for _, run := range runs {
		o.printf("run %d: %s, %s", run.GetRun(), run.GetWhat(), run.GetState())
	}
	return guests
}

// sealBackup builds the release's backup file from its entries.
func (o *opener) sealBackup(entries []txtar.File) io.Reader {
	identity, err := backup.AgeIdentity(fleetKey(o.t))
	check(o.t, err)
	var file bytes.Buffer
	sealed, err := age.Encrypt(&file, identity.Recipient())
	check(o.t, err)

	archive := tar.NewWriter(sealed)
	for _, entry := range entries {
		name := path.Base(entry.Name)
		if name == "records.json" {
			entry.Data, err = json.Marshal(parseKeyValues(entry.Data))
			check(o.t, err)
		}
		check(o.t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(entry.Data))}))
		_, err = archive.Write(entry.Data)
		check(o.t, err)
	}

	check(o.t, archive.Close())
	check(o.t, sealed.Close())
	return &file
}

// openBackup imports the backup into an empty store.
func (o *opener) openBackup() {
	entries := o.files(backupFolder)
	if len(entries) == 0 {
		return
	}
	type header struct {
		backup.Contents
		Snapshot   json.RawMessage `json:"snapshot"`
		Token      string          `json:"token"`
		AgentToken string          `json:"agentToken"`
	}
	check(o.t, strictJSON[header](entries[0].Data))

	contents, err := backup.Read(o.sealBackup(entries), fleetKey(o.t))
	check(o.t, err)
	o.printf("\n-- backup --")
	o.printf("of %s by %s: agents %v, %d gossip keys", contents.Fleet, contents.Controller, contents.Agents, len(contents.GossipKeys))
	for _, snapshot := range contents.Snapshots() {
		o.printf("snapshot %s, with a token %t", snapshot.GetName(), snapshot.Tokens.Server.Reveal() != "")
	}

	s := o.open(o.t.TempDir())
	defer s.Close()
	check(o.t, s.Import(o.t.Context(), contents.Records))
	imported, err := s.Export(o.t.Context())
	check(o.t, err)
	o.reportMigration(contents.Records, imported)
	o.reportRecords(s)
}

// openAgentState reads the state folder of a host agent, and the records of its images.
func (o *opener) openAgentState() {
	o.printf("\n-- host agent --")
	dir := o.t.TempDir()
	files := o.files(agentFolder)
	tree, err := txtar.FS(&txtar.Archive{Files: files})
	check(o.t, err)
	check(o.t, os.CopyFS(dir, tree))

	for _, f := range files {
		switch folder, name := path.Split(f.Name); {
		case f.Name == "fence.json":
			check(o.t, strictProto[*homelabv1.Fence](f.Data))
		case folder == "snapshots/" && path.Ext(name) == ".json":
			check(o.t, strictProto[*homelabv1.Snapshot](f.Data))
		case folder == "intents/":
			intent, err := step.ParseIntent(name, f.Data)
			check(o.t, err)
			o.printf("intent %s for VM %d", intent.GetStep(), intent.GetIdentity().GetVmid())
		case folder == "hostkeys/":
			guest, generation, _ := mark.HostKeyOf(name, fleet)
			o.printf("host key of %s, generation %d", guest, generation)
		}
	}

	snapshots, err := (&cluster.Snapshots{Dir: filepath.Join(dir, "snapshots"), Host: "pve1"}).List()
	check(o.t, err)
	if len(snapshots) == 0 {
		o.t.Error("no snapshot is listed")
	}
	for _, snapshot := range snapshots {
		o.printf("snapshot %s of cluster %.12s", snapshot.GetName(), snapshot.GetCluster())
	}

	for _, f := range o.files(imageFolder) {
		check(o.t, strictJSON[image.Record](f.Data))
		var record image.Record
		check(o.t, json.Unmarshal(f.Data, &record))
		o.printf("image %s in %s, %v", record.Name, record.File, record.Proof())
	}
}

// verifyMarks checks that the fleet still owns each VM, and that each guest's record names its VM.
func (o *opener) verifyMarks(guests map[string]records.Guest) {
	o.printf("\n-- VMs --")
	for _, f := range o.files(vmFolder) {
		vmid, err := strconv.ParseInt(strings.TrimSuffix(f.Name, ".conf"), 10, 32)
		check(o.t, err)
		vm := parse.VM(f.Data)
		claimed, err := mark.Parse(vm.Mark())
		check(o.t, err)

		generation, err := mark.Verify(fleetKey(o.t), fleet, claimed.Guest, int32(vmid), vm.UUID(), vm.Mark())
		check(o.t, err)
		if !vm.IsTemplate() {
			expect.Equal(o.t, "uuid in the record of "+claimed.Guest, guests[claimed.Guest].UUID, vm.UUID())
		}
		o.printf("VM %d: %s, generation %d, DHCP by MAC %t", vmid, claimed.Guest, generation, mark.DHCPByMAC(vm.UUID()))
	}
}
