package spec

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// specWithAllKeys has each key that a Spec can have at least once.
const specWithAllKeys = `
apiVersion: homelab/v1
name: home
protect: [100]
networks:
  lan: {subnet: 192.0.2.0/24}
hosts:
  pve1: {bridges: {}, storage: {}, reserve: {}, limits: {}}
images:
  noble: {url: file:///x.img}
defaults: {}
guests:
  db:
    count: 1
    disk: {size: 8GiB}
    dataDisks: [{}]
    networks: [{}]
    startup: {}
    timeouts: {}
    k3s: {}
k3s:
  source: {}
  endpoint: {}
  registries: {}
  existing: {}
  servers: {}
  agents: {}
  snapshots: {}
backups: {s3: {}}
updates: {}
`

// A key without a row would be missing from the reference, and the cost of changing it would be unknown.
func TestEveryKeyHasItsRow(t *testing.T) {
	root, _, faults := parseDocument("x", []byte(specWithAllKeys), newText)
	mustBeNone(t, "faults", faults)

	asked := map[string]bool{}
	p := newParser("x", root)
	p.reader.asked = func(path string) { asked[keyPath(path)] = true }
	p.readTopLevel(root)
	for _, of := range []string{"guests.*.k3s", "k3s", "k3s.servers", "k3s.agents"} { // users can choose any keys below these
		delete(asked, of+".labels.*")
		delete(asked, of+".config.*")
	}

	var rows []string
	for _, k := range Keys {
		rows = append(rows, k.Path)
		if k.Description == "" {
			t.Errorf("%s is not explained", k.Path)
		}
	}
	slices.Sort(rows)
	if diff := cmp.Diff(slices.Sorted(maps.Keys(asked)), rows); diff != "" {
		t.Errorf("keys that the parser reads (-), and rows (+):\n%s", diff)
	}
}

// beforeTheKeys is the start of docs/reference/spec.md, in the notation of afterTheKeys.
const beforeTheKeys = `# The Spec

The Spec is the YAML file, usually 'homelab.yaml', that describes your VMs and your k3s cluster. This page lists all of its keys.
For example, this Spec describes a cluster with three servers and three workers:

'''yaml
apiVersion: homelab/v1
name: home
networks:
  lan: {range: 192.0.2.20-192.0.2.49}
guests:
  server: {count: 3, dataDisks: &volumes [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}], k3s: {role: server}}
  worker: {count: 3, memory: 8GiB, dataDisks: *volumes, k3s: {role: agent}}
'''

Most keys are optional. [Assigned values](assigned-values.md) explains how missing values are assigned. For a longer example, see
[examples/homelab.yaml](../examples/homelab.yaml). 'hlctl schema' prints a JSON Schema for your editor.

## Keys

In the table, '*' stands for a name that you choose, and '[]' for a list entry. Keys under 'guests.*' can also be set
under 'defaults', except '%s'.

The last column shows what 'hlctl apply' does to existing guests when you change the key:

- *live*: the change is applied without restarting the VM.
- *restart*: the VM is stopped and started. Nodes restart one at a time.
- *recreate*: the change takes effect when the VM is recreated.
- *fixed*: the value cannot be changed. The plan explains why, and what to do instead.

| key | description | value | on change |
|---|---|---|---|
`

// afterTheKeys is the end of docs/reference/spec.md, with ' for backticks and ’ for apostrophes.
const afterTheKeys = `
## Networks

A bridge can be a Linux bridge, an Open vSwitch bridge or an SDN VNet.

Each host must be able to reach its guests over SSH. This requires a router if the guests are in a VLAN, or on a bridge where
the host has no address. Nodes must also reach each other without NAT.

## Sizes and paths

All units are binary, as in Proxmox, so '4G', '4GB' and '4GiB' are the same size.
A number without a unit is GiB for memory below 128 and for a disk below 1024, and MiB for memory from 512. Under 'timeouts', a number is seconds.

A relative path starts in the folder of the Spec.

## cloudInit

'cloudInit' accepts a standard '#cloud-config'. Scripts, MIME archives and templates are not supported.
The plan refuses settings that would lock the host agent out or erase a data disk.

## Text files

Save the Spec, the files that it refers to, and configuration files as UTF-8.
A byte order mark, Windows line endings,
	and the UTF-16 that PowerShell writes also work.
Any other encoding is an error. No character is replaced, so a no-break space in a value stays, and one in the indentation is an error.

## Limits

| item | limit |
|---|---|
| the Spec, including the files that it refers to | %d MiB, and one million lines and list entries |
| the guests of one Spec | 10,000, with or without 'count' |
| all manifests together | 10,000 files, 10,000 objects, and %d MiB, which counts towards the size of the Spec |
| the 'cloudInit' of one guest | %d KiB |
| a file of SSH keys | %d KiB |

A YAML alias counts each time it is used, and 'defaults' and 'k3s' (without manifests) count once per guest. Install large charts with a 'HelmChart'.
`

// valueCell describes a key's value. The default of a time or a size also serves as its example.
func valueCell(f Form) string {
	switch {
	case f.Required:
		return f.String() + "; required"
	case f.Default == "":
		return f.String()
	case f.Description == "time", f.Description == "size", f.Example == f.Default:
		f.Example = ""
	}
	return f.String() + "; default `" + f.Default + "`"
}

// plainSections have no row in the reference, because the rows of their keys say everything.
var plainSections = []string{
	"updates", "networks", "hosts.*.reserve", "hosts.*.limits", "images", "defaults", "guests", "guests.*.timeouts",
	"k3s", "k3s.source", "k3s.servers", "k3s.agents", "backups.s3",
}

// docs/reference/spec.md is generated from the table of keys.
func TestReferenceIsCurrent(t *testing.T) {
	const file = "../../docs/reference/spec.md"
	var b strings.Builder
	markdown := strings.NewReplacer("'", "`", "’", "'")
	b.WriteString(markdown.Replace(fmt.Sprintf(beforeTheKeys, strings.Join(perGuestKeys, "', '"))))
	for _, k := range Keys {
		if slices.Contains(plainSections, k.Path) {
			continue
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.Path, k.Description, valueCell(k.Form), k.OnChange())
	}
	b.WriteString(markdown.Replace(fmt.Sprintf(afterTheKeys, MaxBytes/MiB, k3s.MaxManifestBytes/MiB, cloudinit.MaxBytes/KiB, maxKeyFile/KiB)))

	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	have, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(b.String(), string(have)); diff != "" {
		t.Errorf("docs/reference/spec.md is not current; write it with: go test ./internal/spec -run ReferenceIsCurrent -update\n%s", diff)
	}
}

// Each option is overridden separately.
func TestGuestOptionsOverrideDefaults(t *testing.T) {
	text := strings.Replace(string(exampleText(t)), "  onboot: true\n", "  onboot: true\n  options: {balloon: 2048, numa: true}\n", 1)
	text = strings.Replace(text, "    vmid: 108\n", "    vmid: 108\n    options: {balloon: 0, cpu: \"x86-64-v2-AES,flags=+aes\"}\n", 1)
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	want := Options{"balloon": "0", "numa": "1", "cpu": "x86-64-v2-AES,flags=+aes"}
	expect.DeepEqual(t, "merged options", s.Guests["k3s-vm-still-fawn"].Options, want)
	expect.DeepEqual(t, "inherited options", s.Guests["k3s-vm-pve"].Options, Options{"balloon": "2048", "numa": "1"})
}
