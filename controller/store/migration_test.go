package store

import (
	"encoding/json"
	"errors"
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func testConfig(t *testing.T) Config {
	return Config{Dir: t.TempDir(), Fleet: "homelab", Controller: "controller-1", Log: slog.New(slog.DiscardHandler), NoSync: true}
}

// openWithRecords opens a store, and then writes records as a rolled-back controller would.
func openWithRecords(t *testing.T, cfg Config, all map[string]string) *Store {
	t.Helper()
	s, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for key, text := range all {
		expect.NoError(t, "write "+key, s.db.putLocked(t.Context(), nil, key, []byte(text)))
	}
	return s
}

// migrated returns a store that was restarted with these records.
func migrated(t *testing.T, all map[string]string) *Store {
	t.Helper()
	cfg := testConfig(t)
	openWithRecords(t, cfg, all).Close()
	s := openWithRecords(t, cfg, nil)
	t.Cleanup(s.Close)
	return s
}

func textOf(t *testing.T, s *Store, key string) string {
	t.Helper()
	v, err := s.db.get(t.Context(), key)
	expect.NoError(t, "read "+key, err)
	return string(v.data)
}

func jsonOf(t *testing.T, record any) string {
	t.Helper()
	data, err := json.Marshal(record)
	expect.NoError(t, "Marshal", err)
	return string(data)
}

func specRecord(t *testing.T) string {
	t.Helper()
	const text = `{apiVersion: homelab/v1, name: home, defaults: {sshKeys: [id.pub]}, guests: {app: {verify: ["login hunter2 &&\ntrue"]}, db: {}}}`
	return jsonOf(t, Spec{File: "homelab.yaml", Text: []byte(text)})
}

func TestHigherFormatIsRefused(t *testing.T) {
	cfg := testConfig(t)
	s := openWithRecords(t, cfg, map[string]string{"pause": "{}"})
	expect.Equal(t, "format of a new store", textOf(t, s, formatKey), "1")

	err := s.Import(t.Context(), map[string][]byte{formatKey: []byte("2"), "guests/app": []byte("{}")})
	expect.Error(t, err, errdefs.ErrUnsupported, "the backup has format 2", "up to 1")
	expect.Equal(t, "record that the backup lacks", textOf(t, s, "pause"), "{}")
	expect.Equal(t, "record of the backup", textOf(t, s, "guests/app"), "")
	s.Close()

	openWithRecords(t, cfg, map[string]string{formatKey: "2"}).Close()
	_, err = Open(t.Context(), cfg)
	expect.Error(t, err, errdefs.ErrUnsupported, "the store has format 2", "up to 1")
}

// recordsWithCommands has each form in which earlier releases stored a verify command.
var recordsWithCommands = map[string]string{
	"guests/app":                   `{"name":"app","verifyFailure":"login hunter2: exit 1","clusterVerifyFailure":"login hunter2 &&"}`,
	"maintenance/guest/app":        `{"state":"failed","failure":"login hunter2 &&"}`,
	"maintenance/guest/db":         `{"down":true,"failure":"login hunter2: exit 1","leftOut":"verify db on pve1: login hunter2: exit 1"}`,
	"failed-goals/other":           `[{"id":"a","failure":{"cause":"verify app on pve1: login hunter2: exit 1"}}]`,
	"notices":                      `{"queue":[{"text":"Updates\nFailed: verify app on pve1: login hunter2: exit 1"}]}`,
	"runs/000000000001":            `{"run":"1","result":"none installed.\nFailed: verify app on pve1: login hunter2: exit 1"}`,
	"events/000000000001/00000000": `{"call":{"program":"guest","args":["verify","login hunter2"]}}`,
	"events/000000000001/00000001": `{"kind":"EVENT_KIND_STEP_PROGRESS","step":"verify/pve1/app","phase":"verifying","text":"login hunter2"}`,
	"events/000000000001/00000002": `{"text":"verify app on pve1: true &&\nlogin hunter2: exit 1"}`,
	"events/000000000001/00000003": `{"text":"verify app on pve1: guests.app.verify: did not succeed\n  login hunter2: exit 1"}`,
	"events/000000000001/00000004": `{"text":"guests.app.verify[0]: exit 1\n  $ true &&\n    login hunter2\n  its output"}`,
	"audit/000000000001/00000000":  `{"program":"guest","args":["verify","login hunter2"]}`,
	"why/app/000000000001":         `{"kind":"failed","text":"login hunter2, still after 2 min (timeouts.verify)"}`,
	"trail/000000000001":           `{"text":"verify app on pve1: login hunter2: exit 1"}`,
}

func TestOldVerifyCommandsLeaveTheStoreAndItsHistory(t *testing.T) {
	cfg := testConfig(t)
	s := openWithRecords(t, cfg, recordsWithCommands)
	expect.NoError(t, "write the Spec", s.db.putLocked(t.Context(), nil, "spec", []byte(specRecord(t))))
	before, err := s.db.get(t.Context(), "guests/app")
	expect.NoError(t, "read", err)
	s.Close()

	s = openWithRecords(t, cfg, nil)
	defer s.Close()
	for key := range recordsWithCommands {
		expect.Absent(t, textOf(t, s, key), "hunter2")
	}
	expect.Contains(t, textOf(t, s, "runs/000000000001"), `none installed.\nFailed: verify app on pve1: a verify command has failed`)

	_, _, err = s.db.list(t.Context(), "", clientv3.WithRev(before.readRev))
	if !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("read of the revision before the migration = %v, want ErrCompacted", err)
	}
}

func TestImportedBackupIsMigrated(t *testing.T) {
	s := migrated(t, nil)
	expect.NoError(t, "Import", s.Import(t.Context(), map[string][]byte{"guests/app": []byte(recordsWithCommands["guests/app"])}))

	expect.Absent(t, textOf(t, s, "guests/app"), "hunter2")
	expect.Equal(t, "format", textOf(t, s, formatKey), "1")
}

func TestPresentAndDamagedRecordsAreNotRewritten(t *testing.T) {
	all := map[string]string{
		"guests/app":                   `{"name": "app", "verifyFailure": "guests.app.verify[0]: exit 1"}`,
		"maintenance/guest/app":        `{"state": "failed", "failure": "apt-get update: exit 100"}`,
		"runs/000000000001":            `{"by": "heal", "what": "heal"}`,
		"events/000000000001/00000000": `{"text": "verify app on pve1: guests.app.verify[0]: exit 1\n  its output"}`,
		"events/000000000001/00000002": `{"kind": "EVENT_KIND_STEP_STARTED", "text": "verify app on pve1: run the commands"}`,
		"why/app/000000000001":         `{"kind": "skipped", "text": "verify app on pve1: left for the next update"}`,
		"events/000000000001/00000001": `verify: no JSON`,
	}
	s := migrated(t, all)

	for key, want := range all {
		expect.Equal(t, key, textOf(t, s, key), want)
	}
}

func TestSnapshotRunIsNoLongerNamedHeal(t *testing.T) {
	s := migrated(t, map[string]string{runKey(1): `{"run":"1","by":"snapshots","what":"heal"}`})

	run, err := s.Runs.Get(t.Context(), 1)
	expect.NoError(t, "Get", err)
	expect.Equal(t, "what", run.GetWhat(), "snapshot")
}

func TestExcusedWorkloadIsDropped(t *testing.T) {
	s := migrated(t, map[string]string{"workloads/other": `[{"readyBefore":3,"excused":true},{"readyBefore":2}]`})

	all, err := s.Workloads.Get(t.Context(), "other")
	expect.NoError(t, "Get", err)
	expect.DeepEqual(t, "workloads", all, records.Workloads{{ReadyBefore: 2}})
}

func TestFailureOfAWindowMovesToTheGuests(t *testing.T) {
	s := migrated(t, map[string]string{
		"spec/other":           specRecord(t),
		"window/other":         `{"closed":"2026-11-22T12:00:00Z","stoppedBy":7}`,
		"maintenance/guest/db": `{"state":"done"}`,
	})

	expect.Equal(t, "window", textOf(t, s, "window/other"), `{"closed":"2026-11-22T12:00:00Z"}`)
	expect.Equal(t, "app", textOf(t, s, "maintenance/guest/app"), `{"failedWindow":7}`)
	expect.Equal(t, "db", textOf(t, s, "maintenance/guest/db"), `{"state":"done","failedWindow":7}`)
}

func TestRebootDeadlineIsCopiedFromTheGoal(t *testing.T) {
	awaiting := func(host string) string {
		reboot := &assess.Reboot{BootID: "b", BackBy: time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)}
		op := &assess.Operation{Kind: assess.OpUndrain, Host: host, Maintenance: &assess.MaintenanceStage{Reboot: reboot}}
		return jsonOf(t, goal.Goal{Operation: op})
	}
	const returned = `{"state":"done","turn":"b"}`
	s := migrated(t, map[string]string{"goal": awaiting("pve1"), "goal/other": awaiting("pve2"), "maintenance/host/pve2": returned})

	expect.Equal(t, "pve1", textOf(t, s, "maintenance/host/pve1"), `{"dueBy":"2026-11-22T12:00:00Z","bootId":"b"}`)
	expect.Equal(t, "pve2, which is back", textOf(t, s, "maintenance/host/pve2"), returned)
}

func TestMigrationKeepsAConcurrentWrite(t *testing.T) {
	s := openWithRecords(t, testConfig(t), map[string]string{"guests/app": `{"vmid":1,"verifyFailure":"login hunter2"}`})
	defer s.Close()
	outdated, err := s.db.get(t.Context(), "guests/app")
	expect.NoError(t, "read", err)
	expect.NoError(t, "write", s.db.putLocked(t.Context(), nil, "guests/app", []byte(`{"vmid":2,"verifyFailure":"login hunter2"}`)))

	m := &migration{db: s.db}
	expect.NoError(t, "convert", m.convert(t.Context(), outdated, convertJSON(redactGuest)))
	expect.Contains(t, textOf(t, s, "guests/app"), `"vmid":2`, "a verify command has failed")
}

func TestGoalsGetTheirOwnRecordsAndOwnOnlyTheirTemporaryStops(t *testing.T) {
	const text = `{apiVersion: homelab/v1, name: home, defaults: {sshKeys: [id.pub]}, guests: {moving: {}, parked: {}}}`
	const moving = `{"name":"moving","resting":true,"interim":true,"move":{"id":"m"}}`
	for name, tc := range map[string]struct{ goal, owner string }{
		"an open goal":  {`{"id":"G","what":"apply","since":"2026-11-22T12:00:00Z","state":"running"}`, "G"},
		"no goal":       {"", ""},
		"a new cluster": {`{"id":"G","operation":{"kind":"forget-cluster"}}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			old := map[string]string{
				"spec": jsonOf(t, Spec{File: "homelab.yaml", Text: []byte(text)}), "guests/moving": moving, "guests/parked": `{"name":"parked","resting":true}`,
				"goal/other": `{"id":"H"}`,
			}
			if tc.goal != "" {
				old["goal"] = tc.goal
			}
			s := migrated(t, old)

			expect.Equal(t, "the slot", textOf(t, s, "goal"), "")
			expect.Equal(t, "the record", textOf(t, s, "requests/G"), tc.goal)
			specs, err := s.Specs.All(t.Context())
			expect.NoError(t, "read the Specs", err)
			expect.Equal(t, "the goal of another Spec", specs.Goals["other"][0].ID, "H")

			guests, err := s.Guests.All(t.Context())
			expect.NoError(t, "read the guests", err)
			expect.Equal(t, "owner of the moving guest", guests["moving"].Outage.Owner, tc.owner)
			expect.Equal(t, "owner of a person's stop", guests["parked"].Outage.Owner, "")
		})
	}
}
