package spec

import (
	"strings"
	"testing"
)

func faultsOfGuest(line string) Faults {
	_, faults := Parse("homelab.yaml", []byte(`apiVersion: homelab/v1
name: home
networks: {lan: {subnet: 192.0.2.0/24}}
guests:
  server: {k3s: {role: server}}
  other:
    `+line+"\n"))
	return faults
}

// People paste a hint. So it must mean what they wrote, and be valid once its placeholders are filled in.
func TestHintForMisplacedKeyHasUsersValue(t *testing.T) {
	filled := strings.NewReplacer("NAME", "lan", "SIZE", "20GiB")
	for wrote, want := range map[string]string{
		"role: agent":                    "k3s: {role: agent}",
		"role: server":                   "k3s: {role: server}",
		"worker: true":                   "k3s: {role: worker}",
		"control_plane: yes":             "k3s: {role: controlplane}",
		"cpu: 6":                         "cpus: 6",
		"cpu: x86-64-v3":                 "options: {cpu: x86-64-v3}",
		`memory_mb: "3072"`:              "memory: 3072MiB",
		"memory_gb: 3":                   "memory: 3GiB",
		"uefi: false":                    "firmware: seabios",
		"uefi: true":                     "firmware: ovmf",
		"started: false":                 "state: stopped",
		"power: stopped":                 "state: stopped",
		"running: yes":                   "state: running",
		"hostpci0: 03:00.0,rombar=0":     "pci: '03:00.0,rombar=0'",
		"usb0: 1a86:7523":                "usb: '1a86:7523'",
		"scsi0: tank:40":                 "disk: 40GiB",
		"scsi2: tank:70":                 "dataDisks: [{slot: scsi2, storage: tank, size: 70GiB}]",
		"ip: 192.0.2.60":                 "networks: [{network: NAME, ip: 192.0.2.60}]",
		"cache: none":                    "disk: {size: SIZE, options: {cache: none}}",
		"io_thread: 0":                   "disk: {size: SIZE, options: {iothread: 0}}",
		"packages:\n    - jq\n    - git": "cloudInit: {packages: [jq, git]}",
	} {
		if faults := faultsOfGuest(wrote); len(faults) != 1 || faults[0].Message != "unknown key; write "+want {
			t.Errorf("%s: want the hint %s, got:\n%s", wrote, want, faults)
		}
		if faults := faultsOfGuest(filled.Replace(want)); len(faults) > 0 {
			t.Errorf("%s: its hint is refused:\n%s", wrote, faults)
		}
	}
}

func TestHintInventsNoValueAndShowsNoSecret(t *testing.T) {
	for wrote, want := range map[string]string{
		"labels: {disk: ssd}":                    "k3s: {labels: {disk: ssd}}",
		"server: false":                          "k3s: {role: ROLE}",
		"role:":                                  "k3s: {role: ...}",
		"gpu: true":                              "pci: [ADDRESS]",
		"password: hunter2":                      "cloudInit: {password: ...}",
		"runcmd: [login hunter2]":                "cloudInit: {runcmd: ...}",
		"networks: [{network: lan, mtu: 9000}]":  "networks.NAME.mtu: 9000",
		"disk: {size: 9G, options: {backup: 1}}": "backup: 1 beside size",
		"balloon: " + strings.Repeat("1", 200):   "options: {balloon: ...}",
	} {
		if faults := faultsOfGuest(wrote); len(faults) != 1 || !strings.Contains(faults[0].Message, "write "+want) {
			t.Errorf("%s: want the hint %s, got:\n%s", wrote, want, faults)
		}
	}
}

func TestHintForWhatNoKeyDoesSaysWhereItBelongs(t *testing.T) {
	for wrote, want := range map[string]string{
		"description: my photos":                  "unknown key; use a YAML comment",
		"cpus: 2\nnotify: ntfy://hunter2@ntfy.sh": "to set them up: hlctl notify add URL",
	} {
		if faults := faultsOfGuest(wrote); len(faults) != 1 || !strings.Contains(faults[0].Message, want) {
			t.Errorf("%s: want the hint %s, got:\n%s", wrote, want, faults)
		}
	}
}

func TestKubernetesManifestIsRecognized(t *testing.T) {
	const object = "apiVersion: v1\nkind: Namespace\nmetadata: {name: photos}\n"
	for text, want := range map[string]bool{
		object:                                   true,
		object + "---\n" + object:                true,
		object + "guests: {}\n":                  false,
		"apiVersion: homelab/v1\n---\n" + object: false,
	} {
		_, faults := Parse("photos.yaml", []byte(text))
		if got := strings.Contains(faults.String(), "Use kubectl apply"); got != want {
			t.Errorf("%q: taken for a manifest: %t, want %t:\n%s", text, got, want, faults)
		}
	}
}
