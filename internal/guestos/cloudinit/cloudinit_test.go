package cloudinit_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/guestos/cloudinit/schema"
)

func formatFaults(found []cloudinit.Fault) string {
	var b strings.Builder
	for _, f := range found {
		fmt.Fprintf(&b, "%s%d %s: %s\n", []string{"", "warning "}[f.Severity], f.Node.Line, f.Path, f.Message)
	}
	return b.String()
}

// forUbuntu returns the text that an agent gets for the login user ubuntu, and all faults.
func forUbuntu(text string) (sent, faults string) {
	c, found := cloudinit.ReadText(text, schema.Check)
	if c != nil {
		var more cloudinit.Faults
		c, more = c.ForLoginUser("ubuntu")
		found = append(found, more...)
	}
	if c == nil {
		return "refused", formatFaults(found)
	}
	return c.Text(), formatFaults(found)
}

func mustRead(t *testing.T, text string) *cloudinit.Config {
	t.Helper()
	c, found := cloudinit.ReadText(text, schema.Check)
	if len(found) > 0 {
		t.Fatalf("ReadText found faults, want none:\n%s", formatFaults(found))
	}
	return c
}

// wantSent checks what the controller sends of a configuration, and the faults that it reports.
func wantSent(t *testing.T, text, want, wantFaults string) {
	t.Helper()
	sent, faults := forUbuntu(text)
	if sent != want {
		t.Errorf("%q is sent as %q, want %q", text, sent, want)
	}
	if faults != wantFaults {
		t.Errorf("%q has the faults %q, want %q", text, faults, wantFaults)
	}
}

// Examples that users copy from cloud-init's documentation are accepted.
func TestUsualConfigurationsAreRead(t *testing.T) {
	for _, text := range []string{
		"#cloud-config\npackages: [git, [curl, '8.5'], {apt: [htop], snap: [yq]}]\npackage_update: yes\n",
		"runcmd:\n  - echo hi\n  - [sh, -c, 'echo there']\n  -\nbootcmd: [modprobe kvm]\n",
		"write_files:\n  - path: /etc/motd\n    permissions: '0644'\n    content: |\n      hello\n    defer: true\n",
		"users:\n  - default\n  - name: me\n    groups: [sudo]\n    sudo: null\n    ssh_authorized_keys: [ssh-ed25519 AAAA me]\n  - {name: ubuntu, groups: docker, shell: /bin/bash}\n",
		"mounts:\n  - [/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1, /srv/data, ext4, 'defaults,nofail', '0', '2']\n  - ['nas:/photos', /srv/photos, nfs]\n",
		"fs_setup: [{device: /dev/sdb, filesystem: ext4, label: data, partition: auto, overwrite: false}]\n",
		"disk_setup: {/dev/sdb: {table_type: gpt, layout: [50, 50], overwrite: no}}\n",
		"chpasswd: {expire: false, users: [{name: me, password: hunter2, type: text}]}\nssh_pwauth: true\n",
	} {
		// The text must stay as it is, because guests' records hold its digest.
		wantSent(t, text, strings.TrimPrefix(text, "#cloud-config\n"), "")
	}
}

func TestValidCloudConfigKeepsItsMeaning(t *testing.T) {
	const changes = "cloud-init changes this value (0644 becomes 420, yes becomes True): write it in quotes\n"
	const same = "unchanged"

	for _, c := range []struct{ text, sent, faults string }{
		{"#cloud-config\n", "", "warning 1 : is empty\n"},
		{"---\ntimezone: UTC\n---\n", "timezone: UTC\n", ""},
		{"preserve_hostname: no\nssh_deletekeys: true\nssh_genkeytypes: [rsa]\nuser: ubuntu\nhostname: a\n", "", ""},
		{"users: [{name: ubuntu, sudo: ['ALL=(ALL) NOPASSWD: ALL'], system: false, homedir: /home/ubuntu}]\n", "users: [{name: ubuntu}]\n", ""},
		{"users: default, me\n", "users:\n  - default\n  - me\n", ""},
		{"write_files: [{path: /a, permissions: 0644, content: 1}]\n", "write_files: [{path: /a, permissions: '0644', content: '1'}]\n", ""},
		{"mounts: [[a, /b, ext4, nofail, 0, 2]]\n", "mounts: [[a, /b, ext4, nofail, '0', '2']]\n", ""},
		{"runcmd: [[sleep, 5], [sleep, 0.5]]\n", "runcmd: [[sleep, '5'], [sleep, '0.5']]\n", ""},
		{"packages: git\n", "packages:\n  - git\n", ""},
		{"runcmd: []\n", same, ""},
		{"password: 1234\nchpasswd: {expire: False}\n", "chpasswd: {expire: False}\nusers:\n  - name: default\n    plain_text_passwd: '1234'\n    lock_passwd: false\n", ""},
		{"password: $6$a$b\nchpasswd: {expire: no}\n", "chpasswd: {expire: no}\nusers:\n  - name: default\n    hashed_passwd: $6$a$b\n    lock_passwd: false\n", ""},

		{"runcmd: [[chmod, 0644, a]]\n", same, "warning 1 runcmd[0][1]: " + changes},
		{"runcmd:\n  - - echo\n    - 22:22\n    - yes\n", same, "warning 3 runcmd[0][1]: " + changes + "warning 4 runcmd[0][2]: " + changes},
		{"write_files: [{path: /a, permissions: 644}]\n", same,
			"warning 1 write_files[0].permissions: cloud-init reads 644 as decimal, which is the mode 01204: write an octal mode in quotes\n"},
		{"runcmds: [a]\n", same, "warning 1 runcmds: is not a key that cloud-init knows here\n"},
		{"package_update: 'true'\n", same, "warning 1 package_update: must be true or false, not text\n"},
		{"packages: [a]\npackages: [b]\n", "packages: [b]\n", "warning 2 packages: duplicate key; cloud-init uses only this value\n"},

		{"users: [{name: ubuntu, sudo: 'ALL=(ALL:ALL) NOPASSWD:ALL'}]\n", same, ""},
		{"chpasswd: {users: [{name: me, password: b}]}\n", same, ""},
		{"write_files: [{path: /root/.ssh/config}]\n", same, ""},
		{sshd("PermitRootLogin no\\nPort 2222\\nPort 22\\nAllowUsers me ubuntu"), same, ""},
		{sshd("AllowGroups admins"), same, "warning 1 write_files[0]: /etc/ssh/sshd_config.d/a.conf could lock the host agent out: it logs in as " +
			"ubuntu with an SSH key on port 22\n"},
	} {
		if c.sent == same {
			c.sent = c.text
		}
		wantSent(t, c.text, c.sent, c.faults)

		again, err := cloudinit.ParseFromController(c.sent, "ubuntu")
		if err != nil {
			t.Fatalf("ParseFromController(%q): %v", c.sent, err)
		}
		if again.Text() != c.sent {
			t.Errorf("the agent reads %q, want %q", again.Text(), c.sent)
		}
	}
}

func sshd(content string) string {
	return `write_files: [{path: /etc/ssh/sshd_config.d/a.conf, content: "` + content + "\"}]\n"
}

func TestConfigThatLocksOutTheAgentIsRefused(t *testing.T) {
	for _, text := range []string{
		sshd("Port 2222"), sshd("AllowUsers me"), sshd("pubkeyauthentication no"),
		"write_files: [{path: /home/ubuntu/.ssh/authorized_keys}]",
		"write_files: [{path: //etc/ssh/../ssh/ssh_host_ed25519_key}]",
		"password: a", "chpasswd: {users: [{name: ubuntu, password: b}]}", "chpasswd: {list: \"me:a\\nubuntu:b\"}",
		"users: [{name: default, sudo: false}]", "users: [{name: ubuntu, shell: /bin/zsh}]", "user: {no-create-home: true}",
		"users: [{name: ubuntu, sudo: ['ALL=(ALL) NOPASSWD:ALL', 'ALL=(ALL) ALL']}]",
		"user: me", "preserve_hostname: true",
	} {
		if sent, faults := forUbuntu(text); sent != "refused" {
			t.Errorf("%q is accepted with the faults %q, want it refused", text, faults)
		}
	}
}

func TestEachFaultHasItsLineAndSaysWhatToWrite(t *testing.T) {
	for text, want := range map[string]string{
		"#!/bin/sh\necho\n": "1 : is not a #cloud-config, the only supported format; put scripts under runcmd\n",
		"- a\n":             "1 : must be cloud-init keys, not a list (e.g. packages: [git])\n",
		"a: b\n---\nc: d\n": "2 : has a second YAML document, but cloud-init reads only one\n",
		// Errors from the schema check.
		"runcmd:\n  - {a: b}\n":            "2 runcmd[0]: must be a list, text or nothing, not a mapping\n",
		"write_files:\n  - {content: a}\n": "2 write_files[0]: has no path\n",
		"users:\n  - {gecos: me}\n":        "2 users[0]: has no name\n",
		// Errors from the merge rules.
		"preserve_hostname: true\n":                "1 preserve_hostname: " + cloudinit.WhyNoHostname + "\n",
		"mounts: [[sdb, /var/lib/rancher/k3s/]]\n": "1 mounts[0][1]: /var/lib/rancher/k3s: a recreated guest must start without old k3s data; mount /var/lib/rancher/k3s/storage to keep the volumes of pods\n",
		"fs_setup:\n  - {device: /dev/sdb, filesystem: ext4, partition: none, overwrite: true}\n": "2 fs_setup[0].partition: " + cloudinit.ReformatWarning + "write partition: auto, which uses the whole disk or its first partition without a file system\n" +
			"2 fs_setup[0].overwrite: " + cloudinit.ReformatWarning + "write overwrite: false\n",
		"fs_setup: [{device: /dev/sdb.1, filesystem: ext4}]\n": "1 fs_setup[0].device: " + cloudinit.ReformatWarning + "name the disk without a partition, and write partition: auto\n",
		"users: {name: me}\n": "1 users: must be a list, not a mapping (e.g. users: [default, {name: me}])\n",
	} {
		c, found := cloudinit.ReadText(text, schema.Check)
		if diff := cmp.Diff(want, formatFaults(found)); diff != "" {
			t.Errorf("faults of %q (-want +got):\n%s", text, diff)
		}
		if c != nil {
			t.Errorf("%q is accepted, want it refused", text)
		}
	}
}

// The test covers aliases that expand to gigabytes, and a recursive alias.
func TestAliasExpansionIsLimited(t *testing.T) {
	text := "a: &a [x, x, x, x, x, x, x, x, x]\n"
	for c := 'b'; c < 'j'; c++ {
		text += fmt.Sprintf("%c: &%c [%s*%c]\n", c, c, strings.Repeat(fmt.Sprintf("*%c, ", c-1), 8), c-1)
	}

	for _, text := range []string{text, "a: [&a " + strings.Repeat("x", 100<<10) + strings.Repeat(", *a", 1000) + "]", "a: &a [*a]\n", "a: &a {<<: *a}\n"} {
		c, found := cloudinit.ReadText(text, schema.Check)
		if c != nil {
			t.Errorf("%.40q is accepted, want it refused", text)
		}
		if want := "is larger than the limit of 512 KiB"; !strings.Contains(formatFaults(found), want) {
			t.Errorf("faults of %.40q = %q, want %q", text, formatFaults(found), want)
		}
	}
}

func TestGuestKeysOverrideDefaults(t *testing.T) {
	defaults := mustRead(t, "packages: [git]\nruncmd: [a]\ntimezone: UTC\n")
	guest := mustRead(t, "runcmd:\npackages: [vim]\nlocale: de_DE.UTF-8\n")
	merged, err := guest.MergeOver(defaults)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff("packages: [vim]\nlocale: de_DE.UTF-8\ntimezone: UTC\n", merged.Text()); diff != "" {
		t.Errorf("merged configuration (-want +got):\n%s", diff)
	}

	again := mustRead(t, merged.Text())
	if again.Text() != merged.Text() {
		t.Error("what is sent reads as something else")
	}

	none, err := mustRead(t, "packages:\n").MergeOver(nil)
	if err != nil {
		t.Fatalf("Over(nil): %v", err)
	}
	if none.Text() != "" {
		t.Errorf("a key without a value leaves %q, want nothing", none.Text())
	}
}

const own = `hostname: k3s-1
locale: C.UTF-8
users:
  - name: ubuntu
    lock_passwd: true
    ssh_authorized_keys:
      - agent
write_files:
  - path: /ours
runcmd:
  - first
  - last
`

func TestMerge(t *testing.T) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(own), &doc); err != nil {
		t.Fatal(err)
	}

	mustRead(t, `
packages: [git]
locale: de_DE.UTF-8
fqdn: k3s-1.example.org
ssh_authorized_keys: [top]
users:
  - default
  - {name: ubuntu, groups: docker, lock_passwd: no, ssh-authorized-keys: [mine]}
  - {name: me, ssh_authorized_keys: [me]}
write_files: [{path: /theirs}]
runcmd: [cd /tmp, exit 3]
timezone:
`).Merge(doc.Content[0], "ubuntu")
	got, err := cloudinit.Encode(doc.Content[0])
	if err != nil {
		t.Fatal(err)
	}

	want := `hostname: k3s-1
locale: de_DE.UTF-8
users:
  - name: ubuntu
    lock_passwd: no
    ssh_authorized_keys:
      - agent
      - top
      - mine
    groups: docker
  - {name: me, ssh_authorized_keys: [me]}
write_files:
  - path: /ours
  - {path: /theirs}
runcmd:
  - first
  - '( :'
  - cd /tmp
  - exit 3
  - )
  - failed=$?
  - last
  - exit $failed
packages: [git]
fqdn: k3s-1.example.org
prefer_fqdn_over_hostname: false
`
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("merged configuration (-want +got):\n%s", diff)
	}
}

func TestFoldedTextKeepsLinesAndDigest(t *testing.T) {
	c := mustRead(t, "runcmd:\n  - >\n    a \\\n      b\n")
	if want := "runcmd:\n  - |\n    a \\\n      b\n"; c.Text() != want {
		t.Errorf("Text = %q, want %q", c.Text(), want)
	}
	if want := "0c621ab208730f97"; c.Digest() != want { // as releases have recorded it
		t.Errorf("Digest = %s, want %s", c.Digest(), want)
	}
}
