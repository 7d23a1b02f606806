package mark_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/internal/pve/mark"
)

const uuid = "4c4c4544-0042-3510-8051-b4c04f564433"

func key(t testing.TB, fill byte) mark.Key {
	t.Helper()
	k, err := mark.NewKey(bytes.Repeat([]byte{fill}, mark.KeySize))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestMarkIsStable(t *testing.T) {
	// Marks stay in descriptions for years, so the text must never change.
	got := mark.Make(key(t, 7), "homelab", "k3s-1", 201, uuid, 1)
	if want := "hl1:homelab:k3s-1:1:07763146170885089039fa7da642ce60"; got != want {
		t.Errorf("mark %s, want %s", got, want)
	}
}

func TestMarkVerifiesOnlyForTheSameVM(t *testing.T) {
	k := key(t, 7)
	text := mark.Make(k, "homelab", "k3s-1", 201, uuid, 3)
	for _, c := range []struct {
		name, fleet, guest, uuid, text string
		key                            mark.Key
		vmid                           int32
		fault                          string // "" verifies
	}{
		{name: "itself", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: text, key: k, vmid: 201, fault: ""},
		{
			name: "uuid in upper case", fleet: "homelab", guest: "k3s-1", uuid: strings.ToUpper(uuid),
			text: text, key: k, vmid: 201, fault: "",
		},
		{
			name: "white space around", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: " " + text + "\n",
			key: k, vmid: 201, fault: "",
		},
		{name: "another VMID", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: text, key: k, vmid: 202, fault: "does not match"},
		{
			name: "a clone", fleet: "homelab", guest: "k3s-1", uuid: "5" + uuid[1:], text: text, key: k,
			vmid: 201, fault: "does not match",
		},
		{name: "no uuid", fleet: "homelab", guest: "k3s-1", uuid: "", text: text, key: k, vmid: 201, fault: "does not match"},
		{name: "another guest", fleet: "homelab", guest: "k3s-2", uuid: uuid, text: text, key: k, vmid: 201, fault: "guest k3s-1"},
		{name: "another fleet", fleet: "attic", guest: "k3s-1", uuid: uuid, text: text, key: k, vmid: 201, fault: "fleet homelab"},
		{
			name: "another key", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: text, key: key(t, 8),
			vmid: 201, fault: "does not match",
		},
		{
			name: "no key", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: text, key: mark.Key{},
			vmid: 201, fault: "without the fleet key",
		},
		{
			name: "generation changed by hand", fleet: "homelab", guest: "k3s-1", uuid: uuid,
			text: strings.Replace(text, ":3:", ":4:", 1), key: k, vmid: 201, fault: "does not match",
		},
		{name: "no ownership marker", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: "", key: k, vmid: 201, fault: "no ownership marker"},
		{
			name: "somebody's notes", fleet: "homelab", guest: "k3s-1", uuid: uuid,
			text: "my router: do not touch", key: k, vmid: 201, fault: "not a homelab ownership marker",
		},
		{
			name: "generation below 0", fleet: "homelab", guest: "k3s-1", uuid: uuid,
			text: strings.Replace(text, ":3:", ":-1:", 1), key: k, vmid: 201, fault: "generation",
		},
		{
			name: "generation of an adopted VM, by hand", fleet: "homelab", guest: "k3s-1", uuid: uuid,
			text: strings.Replace(text, ":3:", ":0:", 1), key: k, vmid: 201, fault: "does not match",
		},
		{
			name: "generation with a zero before", fleet: "homelab", guest: "k3s-1", uuid: uuid,
			text: strings.Replace(text, ":3:", ":03:", 1), key: k, vmid: 201, fault: "generation",
		},
		{
			name: "cut short", fleet: "homelab", guest: "k3s-1", uuid: uuid, text: text[:len(text)-2], key: k,
			vmid: 201, fault: "truncated",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			generation, err := mark.Verify(c.key, c.fleet, c.guest, c.vmid, c.uuid, c.text)
			if c.fault == "" {
				if err != nil || generation != 3 {
					t.Errorf("Verify = %d, %v, want generation 3", generation, err)
				}
				return
			}

			if err == nil || !strings.Contains(err.Error(), c.fault) {
				t.Errorf("Verify = %v, want an error with %q", err, c.fault)
			}
			if generation != 0 {
				t.Errorf("generation = %v, want 0", generation)
			}
		})
	}
}

func TestEveryMarkMadeVerifies(t *testing.T) {
	k := key(t, 1)
	rapid.Check(t, func(t *rapid.T) {
		guest := rapid.StringMatching(`[a-z][a-z0-9-]{0,30}`).Draw(t, "guest")
		vmid := rapid.Int32Range(100, 999999999).Draw(t, "vmid")
		generation := rapid.Int32Range(0, 1<<30).Draw(t, "generation") // 0: adopted

		got, err := mark.Verify(k, "f", guest, vmid, uuid, mark.Make(k, "f", guest, vmid, uuid, generation))
		if err != nil || got != generation {
			t.Fatalf("Verify = %d, %v, want generation %d", got, err, generation)
		}
	})
}

func TestParseNeverPanics(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, err := mark.Parse(rapid.String().Draw(t, "text"))
		if err == nil && m.Guest == "" {
			t.Fatal("a mark without a guest")
		}
	})
}

func TestKeysDoNotPrint(t *testing.T) {
	raw := bytes.Repeat([]byte{'K'}, mark.KeySize)
	k, err := mark.ParseKey([]byte(base64.StdEncoding.EncodeToString(raw) + "\n"))
	if err != nil {
		t.Fatal(err)
	}

	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("key", "key", k)
	for _, s := range []string{fmt.Sprint(k), fmt.Sprintf("%v %+v %#v %s %x %q %d", k, k, k, k, k, k, k), fmt.Sprintf("%+v", struct{ K mark.Key }{k}), log.String()} {
		for _, encoded := range []string{"KK", "4b4b", "75 75"} {
			if strings.Contains(s, encoded) {
				t.Errorf("the key is printed: %s", s)
			}
		}
	}

	_, err = mark.ParseKey([]byte("c2VjcmV0!"))
	if err == nil || strings.Contains(err.Error(), "c2Vj") {
		t.Errorf("ParseKey = %v, want an error that does not quote the key", err)
	}
	if _, err = mark.ParseKey([]byte("c2VjcmV0")); err == nil {
		t.Error("a key of 6 bytes was taken")
	}
}

// The expiry is a part of the name, so the mark does not verify with another expiry.
func TestDiskRetentionComesOnlyFromMark(t *testing.T) {
	until := time.Unix(1_767_139_200, 0)
	want := mark.RetainedDisk{Guest: "web", Until: until, UUID: uuid}
	ofNode := want
	ofNode.WasK3sNode = true
	for _, k := range []mark.RetainedDisk{want, ofNode} {
		if got, ok := mark.ParseRetainedDisk(k.Name()); !ok || got != k {
			t.Fatalf("KeptOf(%q) = %+v, %t, want %+v", k.Name(), got, ok, k)
		}
	}

	text := mark.Make(key(t, 7), "home", want.Name(), 250, uuid, 1)
	sooner := want
	sooner.Until = until.Add(-time.Hour)
	if _, err := mark.Verify(key(t, 7), "home", sooner.Name(), 250, uuid, strings.Replace(text, want.Name(), sooner.Name(), 1)); err == nil {
		t.Error("the mark verifies with another time")
	}

	for _, name := range []string{"web", "holder@web", "kept@web", "kept@web@soon@u", "kept@@1@u", "kept@web@1@", "kept@web@-1@u", "kept@web@1@u@v"} {
		if k, ok := mark.ParseRetainedDisk(name); ok {
			t.Errorf("KeptOf(%q) = %+v, want no match", name, k)
		}
	}
}
