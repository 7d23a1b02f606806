package pve

import (
	"os"
	"strings"
	"testing"
)

// TestCreateAndSetRefuseInvalidOptions is from the checks in PVE::API2::Qemu, behind those of the
// parameters.
func TestCreateAndSetRefuseInvalidOptions(t *testing.T) {
	w := newWorld(t)
	w.write("/var/lib/vz/template/iso/small.iso", "x")
	w.write("/var/lib/vz/snippets/hook.sh", "#!/bin/sh\n")
	w.mustRun("qm", "create", "100", "--memory", "512", "--net0", "virtio,bridge=vmbr0")

	for line, why := range map[string]string{
		"qm create 201 --scsi0 local:iso/small.iso":                           "explicit 'media=cdrom' is required for iso images",
		"qm create 201 --scsi0 local:snippets/hook.sh":                        "content type needs to be 'images' or 'iso'",
		"qm create 201 --scsi0 local:4,import-from=/root/a.raw":               "'import-from' requires special syntax - use <storage ID>:0,import-from=<source>",
		"qm create 201 --scsi0 local:0,import-from=local:iso/small.iso":       "has wrong type 'iso' - needs to be 'images' or 'import'",
		"qm create 201 --efidisk0 local:0,import-from=/root/a.raw,efitype=4m": "need to specify 'pre-enrolled-keys' when using 'import-from'",
		"qm create 201 --cpu foo":                                             "Built-in cputype 'foo' is not defined",
		"qm create 201 --force 1":                                             "missing property required by 'force'",
		"qm create 201 --ipconfig0 gw=192.0.2.1":                              "missing property required by 'ipconfig0.gw'",
		"qm create 201 --ipconfig0 ip=2001:db8::5/64,gw=2001:db8::1":          "value does not look like a valid ipv4 network configuration",
		"qm create 201 --ipconfig0 ip6=192.0.2.5/24":                          "value does not look like a valid ipv6 network configuration",
		"qm create 201 --tags a,-b":                                           "invalid characters in tag",
		"qm set 100 --balloon 1024":                                           "balloon value too large",
		"qm set 100 --name a --delete name":                                   "at the same time",
		"qm set 100 --hookscript local:snippets/hook.sh":                      "script 'local:snippets/hook.sh' is not executable",
		"qm set 100 --startup order=x":                                        "unable to parse startup options",
	} {
		w.wantFailure(why, strings.Fields(line)...)
	}

	if err := os.Chmod(w.Path("/var/lib/vz/snippets/hook.sh"), 0o755); err != nil {
		t.Fatal(err)
	}
	w.mustRun("qm", "set", "100", "--hookscript", "local:snippets/hook.sh", "--cdrom", "local:iso/small.iso", "--tags", "Web B;web")
	w.mustRun("qm", "set", "100", "--ipconfig0", "ip=192.0.2.5/24,gw=192.0.2.1,ip6=2001:db8::5/64,gw6=2001:db8::1")
	for _, line := range []string{"ide2: local:iso/small.iso,media=cdrom,size=1\n", "boot: order=net0;ide2\n", "tags: b;web\n"} {
		if !strings.Contains(w.conf("100"), line) {
			t.Errorf("no line %q in\n%s", line, w.conf("100"))
		}
	}
}
