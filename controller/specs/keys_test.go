package specs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJh"
	otherKey  = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJi"
	// The item to change is x in each section.
	baseSpec = `
apiVersion: homelab/v1
name: home
networks: {x: {subnet: 192.0.2.0/24, gateway: 192.0.2.254}, dmz: {subnet: 198.51.100.0/24}}
hosts: {x: {storage: {bulk: tank}}}
images: {x: {url: "https://example.org/x.img"}, tools: {type: iso, url: "https://example.org/t.iso"}}
guests:
  first: {networks: [x], k3s: {role: server}}
  x: {networks: [{network: x}], disk: {size: 20GiB}, dataDisks: [{size: 1GiB}], k3s: {role: server}}
backups: {s3: {url: "https://example.org/b/f", credentials: /var/lib/homelab/a.env}}
`
)

// newValues are for the keys whose example does not fit, or that can hold a secret. hunter2 stands for one.
var newValues = map[string]string{
	"networks.*.subnet": "192.0.2.0/23", "networks.*.mtu": "1400", "vmids": "300-399", "templates": "8000-8099",
	"hosts.*.bridges": "{x: vmbr1}", "hosts.*.storage": "{disks: tank}", "hosts.*.limits.cpus": "8",
	"images.*.url": "https://example.org/hunter2.img", "images.*.mirrors": "[https://example.org/hunter2.img]", "images.*.checksums": "https://example.org/hunter2",
	"images.*.sha256": strings.Repeat("ab", 32), "images.*.sha512": strings.Repeat("ab", 64),
	"guests.*.host": "x", "guests.*.hosts": "[x]", "guests.*.sshKeys": "[" + publicKey + " hunter2]", "guests.*.cloudInit": "{runcmd: [echo hunter2]}",
	"guests.*.networks": "[x, dmz]", "guests.*.networks[].network": "dmz", "guests.*.dataDisks[].storage": "bulk",
	"guests.*.verify": "echo hunter2", "guests.*.options": "{args: hunter2}", "guests.*.dataDisks": "[]",
	"k3s.verify": "[echo hunter2]", "k3s.env": "{A: hunter2}", "k3s.existing.hostKey": otherKey,
	"k3s.registries.mirrors": "{example.org: {endpoint: [https://example.org/hunter2]}}", "k3s.registries.configs": "{example.org: {tls: {ca_file: /hunter2}}}",
	"k3s.manifests":     `{a: "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: hunter2}}"}`,
	"k3s.source.script": "https://example.org/hunter2", "k3s.source.binary": "https://example.org/hunter2", "k3s.source.releases": "https://example.org/hunter2",
	"k3s.source.images": "https://example.org/hunter2.tar",
}

func newValue(k spec.Key) string {
	switch f := k.Form; {
	case newValues[k.Path] != "":
		return newValues[k.Path]
	case strings.HasSuffix(k.Path, ".config"):
		return "{kubelet-arg: [a=hunter2]}"
	case strings.HasSuffix(k.Path, ".labels"):
		return "{a: hunter2}"
	case len(f.Words) > 0:
		return f.Words[len(f.Words)-1]
	case f.Max > 0:
		return fmt.Sprint(f.Min + 1)
	default:
		return cmp.Or(f.Example, "false")
	}
}

// editedSpec returns baseSpec with values at the paths of keys.
func editedSpec(t *testing.T, pathsAndValues ...string) *spec.Spec {
	t.Helper()
	read := func(text string) (value any) {
		if err := yaml.Unmarshal([]byte(text), &value); err != nil {
			t.Fatal(err)
		}
		return value
	}

	doc := read(baseSpec).(map[string]any)
	for pair := range slices.Chunk(pathsAndValues, 2) {
		at := doc
		path := strings.Split(strings.ReplaceAll(pair[0], "*", "x"), ".")
		for _, key := range path[:len(path)-1] {
			if list, ok := strings.CutSuffix(key, "[]"); ok {
				at = at[list].([]any)[0].(map[string]any)
				continue
			}
			if at[key] == nil {
				at[key] = map[string]any{}
			}
			at = at[key].(map[string]any)
		}
		at[path[len(path)-1]] = read(pair[1])
	}

	text, err := yaml.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	sp, faults := spec.Parse("homelab.yaml", text)
	if len(faults) > 0 {
		t.Fatalf("Parse: %v", faults)
	}
	return sp
}

// planLines returns the lines about the Spec in a plan, each after a line break.
func planLines(last, next *spec.Spec) (text string) {
	own := &Spec{Text: []byte("stored"), Name: last.Name, Written: last, Complete: last}
	scope := Scope{Set: NewSet([]*Spec{own}, store.Default{}), Own: own}
	for _, s := range scope.Change(next, next, true, func(string) bool { return false }).GetSettings() {
		text += "\n" + s.GetKey() + ": " + s.GetText()
	}
	return text
}

func TestPlanNamesEveryKeyThatChangesAndNoSecret(t *testing.T) {
	t.Parallel()
	for _, k := range spec.Keys {
		isSection := k.Form.Types == nil && newValues[k.Path] == ""
		if isSection || k.Path == "apiVersion" || k.Path == "name" { // there is one apiVersion, and another name is another Spec
			continue
		}

		t.Run(k.Path, func(t *testing.T) {
			var needs []string
			switch {
			case strings.HasPrefix(k.Path, "k3s.existing."):
				needs = []string{"k3s.existing", "{server: me@192.0.2.9, hostKey: " + publicKey + "}"}
			case strings.HasPrefix(k.Path, "k3s.endpoint."):
				needs = []string{"k3s.endpoint.vip", "192.0.2.9"}
			case k.Path == "backups.schedule", k.Path == "backups.retention":
				needs = []string{"backups.storage", "nas"}
			case k.Path == "images.*.template", k.Path == "images.*.host":
				needs = []string{"images.*", "{template: 9000}"}
			}

			last := editedSpec(t, needs...)
			next := editedSpec(t, append(needs, k.Path, newValue(k))...)
			key := strings.Replace(strings.TrimPrefix(k.Path, "guests.*."), "s3.url", "s3", 1)
			for _, text := range []string{planLines(last, next), planLines(next, last)} {
				named := strings.Contains(text, "\n"+key+": ") || strings.Contains(text, "\n"+key+".")
				if !named {
					t.Errorf("want a line for %s, but the plan says:%s", key, text)
				}
				if strings.Contains(text, "hunter2") {
					t.Errorf("want no secret, but the plan says:%s", text)
				}
			}
		})
	}
}

func TestChangedKeyHasOneLine(t *testing.T) {
	t.Parallel()
	for want, edits := range map[string][]string{
		"":                                    {"guests.x.disk", "20G"},
		"defaults.verify: added":              {"defaults.verify", "[echo hunter2]"},
		"defaults.onboot: not set -> false":   {"defaults.onboot", "false"},
		"cpus: not set -> 4 for first and x":  {"guests.x.cores", "4", "guests.first.cpus", "4"},
		"keep: 7 days -> 1 h for first and x": {"defaults.keep", "1h"},
		"hosts: added pve2":                   {"hosts.pve2", "{}"},
	} {
		if got := strings.TrimSpace(planLines(editedSpec(t), editedSpec(t, edits...))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// specWithAssignedDisk returns a Spec without the key disk, and that Spec completed with a size.
func specWithAssignedDisk(t *testing.T, size int64) (written, complete *spec.Spec) {
	t.Helper()
	written = editedSpec(t, "guests", "{x: {networks: [x], host: x, image: x, sshKeys: ["+publicKey+"]}}")
	complete, faults := written.Complete(&spec.Choices{
		VMIDs: "200-299",
		Hosts: map[string]spec.HostChoice{"x": {
			Bridges:  map[string]string{"x": "vmbr0"},
			Storages: map[string]string{"disks": "local-lvm", "images": "local", "snippets": "local"},
		}},
		Guests: map[string]spec.GuestChoice{"x": {CPUs: 2, Memory: "4GiB", Disk: spec.FormatSize(size)}},
	})
	if len(faults) > 0 {
		t.Fatalf("Complete: %v", faults)
	}
	return written, complete
}

func TestValueThatIsAssignedAgainIsNotSaidToStay(t *testing.T) {
	t.Parallel()
	_, last := specWithAssignedDisk(t, spec.DefaultDisk/2)
	written, complete := specWithAssignedDisk(t, spec.DefaultDisk)

	removed := []spec.Change{{Path: "guests.*.disk", Item: "x", Removed: true}, {Path: "defaults.disk", Removed: true}}
	for _, c := range explainValuesStillInEffect(removed, last, written, complete) {
		if c.Effect != "" {
			t.Errorf("%s: effect = %q, want none", c.Path, c.Effect)
		}
	}
}

func TestRemovedDiskKeyNeverAdvisesShrinking(t *testing.T) {
	t.Parallel()
	for size, advised := range map[int64]bool{spec.DefaultDisk / 2: true, spec.DefaultDisk: true, spec.DefaultDisk * 2: false} {
		written, complete := specWithAssignedDisk(t, size)
		removed := []spec.Change{{Path: "guests.*.disk", Item: "x", Removed: true}, {Path: "defaults.disk", Removed: true}}
		for _, c := range explainValuesStillInEffect(removed, complete, written, complete) {
			if strings.Contains(c.Effect, defaultLines["disk"]) != advised {
				t.Errorf("%s of %s: effect = %q, want the default advised: %t", c.Path, spec.FormatSize(size), c.Effect, advised)
			}
		}
	}
}
