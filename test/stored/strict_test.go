package stored

import (
	"bytes"
	"encoding/json"
	"regexp"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The programs drop an unknown field in silence, so a renamed field would lose its data. These decoders refuse it.

func strictJSON[T any](data []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(new(T))
}

func strictProto[M proto.Message](data []byte) error {
	var none M
	return protojson.Unmarshal(data, none.ProtoReflect().Type().New().Interface())
}

func anyText([]byte) error { return nil }

// decoders has the decoder for each kind of record.
var decoders = map[string]func([]byte) error{
	"active-runs":          strictJSON[store.ActiveRun],
	"audit":                strictJSON[store.MutatingCall],
	"backups":              strictJSON[store.BackupStatus],
	"check":                strictJSON[records.ClusterCheck],
	"cluster":              strictProto[*homelabv1.ClusterRecord],
	"default-spec":         anyText,
	"default-spec-holders": strictJSON[store.Default],
	"drains":               strictJSON[records.Drain],
	"epoch":                strictJSON[int64],
	"events":               strictProto[*homelabv1.Event],
	"evidence":             strictJSON[[]*homelabv1.Evidence],
	"failed-goals":         strictJSON[[]goal.Goal],
	"format":               strictJSON[int64],
	"generations":          strictJSON[int32],
	"requests":             strictJSON[goal.Goal],
	"guests":               strictJSON[records.Guest],
	"history":              strictJSON[assess.History],
	"hosts":                strictJSON[store.Host],
	"images":               strictJSON[records.Image],
	"issued":               strictJSON[store.Certificate],
	"maintenance":          strictJSON[records.Maintenance],
	"notices":              strictJSON[store.Notices],
	"pause":                strictJSON[store.Pause],
	"run":                  strictJSON[int64],
	"runs":                 strictProto[*controllerv1.RunRecord],
	"snapshots":            strictJSON[store.SnapshotStatus],
	"spec":                 strictJSON[store.Spec],
	"specs":                strictJSON[store.SetAsideSpec],
	"step-times":           strictJSON[map[string]time.Duration],
	"storage-use":          strictJSON[store.StorageUse],
	"tokens":               strictJSON[store.Token],
	"trail":                strictJSON[store.AuditEntry],
	"trail-open":           anyText,
	"trust/issuing":        strictJSON[store.IssuingCA],
	"trust/ring":           anyText,
	"unmanaged-nodes":      strictJSON[[]records.UnmanagedNode],
	"volumes":              strictJSON[records.Volumes],
	"why":                  strictJSON[store.GuestEvent],
	"window":               strictJSON[store.Window],
	"workloads":            strictJSON[records.Workloads],
}

var kindOfKey = regexp.MustCompile(`^(trust/)?[a-z-]+`)

func checkDecodesStrictly(t *testing.T, all keyValues) {
	t.Helper()
	for key, data := range all {
		decode := decoders[kindOfKey.FindString(key)]
		if decode == nil {
			t.Errorf("the record %s has no decoder: add one to decoders", key)
			continue
		}
		if err := decode(data); err != nil {
			t.Errorf("the record %s is not read whole: %v", key, err)
		}
	}
}
