package store

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/homeiac/homelab/controller/records"
)

// Stored records must keep their form, so that a store opens after an upgrade, and after its rollback.
func TestRecordsKeepTheirJSON(t *testing.T) {
	for _, c := range []struct {
		record any
		text   string
	}{
		{new(records.Guest), `{"name":"k3s-1","host":"pve1","vmid":201,"uuid":"u","generation":2,"macs":["BC:24:11:00:00:01"],"hostKeys":["k"],"machineID":"m","addresses":["10.0.0.11"],"image":"noble","imageSHA256":"ab","cdrom":"iso","cdromSHA256":"cd","memoryBytes":1024,"joined":true,"made":true,"unverified":true,"nodeName":"k3s-1","role":"server","user":"ubuntu","dataDisks":[{"slot":"scsi1","storage":"local","size":1}],"holder":{"vmid":250,"uuid":"h","generation":1},"began":"2026-11-22T12:00:00Z","readyAt":"2026-11-22T12:01:00Z","failures":1,"attempts":[{"action":3,"at":"2026-11-22T12:02:00Z"}],"resting":true,"recreating":true,"savedConfig":"cores: 2","savedAt":"2026-11-22T12:03:00Z","volumes":["local:vm-201-disk-0"]}`},
		{new(records.Guest), `{"name":"","host":"","vmid":0,"uuid":"","generation":0}`},
		{new(records.Image), `{"name":"noble","source":"s","sha256":"ab","sha512":"cd","bytes":1,"virtualBytes":2,"unpackedBytes":3,"verification":1,"at":"2026-11-22T12:00:00Z"}`},
		{new(records.Image), `{"name":"","source":"","sha256":"","verification":0,"at":"0001-01-01T00:00:00Z"}`},
	} {
		if err := json.Unmarshal([]byte(c.text), c.record); err != nil {
			t.Fatal(err)
		}
		got, err := json.Marshal(c.record)
		if err != nil || !maps.Equal(valuesByKey(t, got), valuesByKey(t, []byte(c.text))) {
			t.Errorf("Marshal = %s, %v\nwant %s", got, err, c.text)
		}
	}
}

// valuesByKey splits a JSON object, because the order of its keys does not matter.
func valuesByKey(t *testing.T, object []byte) map[string]string {
	t.Helper()
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(object, &raw); err != nil {
		t.Fatal(err)
	}

	values := map[string]string{}
	for key, value := range raw {
		values[key] = string(value)
	}
	return values
}
