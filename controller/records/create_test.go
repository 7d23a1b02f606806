package records

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// fillValue gives v a value that is not zero.
func fillValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(noon))
			return
		}
		for _, field := range v.Fields() {
			fillValue(field)
		}
	default:
		v.SetInt(1)
	}
}

func TestRecreationKeepsOrClearsEachFieldOfTheRecord(t *testing.T) {
	kept := strings.Fields(`Name Host VMID FormerVMIDs UUID MACs Addresses CDROM CDROMSHA256 MemoryBytes Applied Found BackupsDismissed
		Recreating Cordoned CordonManaged SavedConfig SavedAt Volumes AcrossVMs`)
	changed := strings.Fields(`Generation Began EarlierDisks`)
	cleared := strings.Fields(`MovedFrom HostKeys MachineID Image ImageSHA256 OwnNetworkData Joined SQLite ClusterDiscarded OlderCopy
		TrackedSinceCreation Stale Unverified ClusterUnverified VerifyFailure ClusterVerifyFailure NodeName Role User EarlierNode
		GuestSettings Packages AtAdoption DataDisks Mounts SeenMounts Disk ReadyAt CleanedAt SettledRestore Failures Attempts StoppedByHomelab Restarting
		InterimStop Outage StartFailure Deleted Removed LastSettings K3s K3sFiles NodeLabels NodeTaints Updating Installation BackAt`)

	var old Guest
	before := reflect.ValueOf(&old).Elem()
	fillValue(before)
	after := reflect.ValueOf(nextGeneration(old, noon.Add(time.Hour)))

	for i := range before.NumField() {
		name := before.Type().Field(i).Name
		what, list := "changed", changed
		switch {
		case after.Field(i).IsZero():
			what, list = "cleared", cleared
		case reflect.DeepEqual(before.Field(i).Interface(), after.Field(i).Interface()):
			what, list = "kept", kept
		}
		if !slices.Contains(list, name) {
			t.Errorf("a recreation has %s the field %s; if that is intended, add the field to that list", what, name)
		}
	}
}

func TestFieldsThatOutliveAVMKeepTheirJSONKeys(t *testing.T) {
	const stored = `{"holder":{"vmid":250},"keeper":{"vmid":251},"keptHostKeys":{"1":["k"]},"keptSystems":{"1":{}},"etcdMembers":["m"],"oldNode":{},` +
		`"backupTest":{"good":"a"},"move":{"copy":{"vmid":201}}}`
	var rec Guest
	if err := json.Unmarshal([]byte(stored), &rec); err != nil {
		t.Fatal(err)
	}

	for field, value := range reflect.ValueOf(rec.AcrossVMs).Fields() {
		if value.IsZero() {
			t.Errorf("%s was not read from %s", field.Name, stored)
		}
	}
}
