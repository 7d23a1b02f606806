package cloudinit_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/cloudinit"
	"github.com/homeiac/homelab/internal/cloudinit/schema"
)

func said(found []cloudinit.Fault) string {
	var b strings.Builder
	for _, f := range found {
		fmt.Fprintf(&b, "%d %s: %s\n", f.Node.Line, f.Path, f.Message)
	}
	return b.String()
}

func must(t *testing.T, text string) *cloudinit.Config {
	t.Helper()
	c, found := cloudinit.ReadText(text, schema.Check)
	if len(found) > 0 {
		t.Fatal(said(found))
	}
	return c
}

// What people copy from cloud-init's documentation is taken.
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
		if c, found := cloudinit.ReadText(text, schema.Check); c == nil {
			t.Errorf("%s\n%s", text, said(found))
		} else if found := c.CheckLogin("ubuntu"); len(found) > 0 {
			t.Errorf("%s\n%s", text, said(found))
		}
	}
}

func TestEachFaultHasItsLineAndSaysWhatToWrite(t *testing.T) {
	for text, want := range map[string]string{
		"":                           "1 : is empty\n",
		"#!/bin/sh\necho\n":          "1 : is not a #cloud-config, and nothing else can be merged: write scripts under runcmd\n",
		"- a\n":                      "1 : must be cloud-init keys, not a list (e.g. packages: [git])\n",
		"a: b\n---\nc: d\n":          "1 : has a second YAML document, but cloud-init reads only one\n",
		"packages: [a]\npackages:\n": "2 packages: is there twice\n",
		// Of the schema.
		"runcmds: [a]\n":                                      "1 runcmds: is not a key that cloud-init knows here\n",
		"\npackages: git\n":                                   "2 packages: must be a list, not text\n",
		"runcmd:\n  - {a: b}\n":                               "2 runcmd[0]: must be a list, text or nothing, not a mapping\n",
		"runcmd:\n  - [a, 1]\n":                               "2 runcmd[0][1]: is text, but YAML reads it as another type: write it in quotes\n",
		"write_files:\n  - {content: a}\n":                    "2 write_files[0]: has no path\n",
		"write_files:\n  - path: /a\n    mode: '0644'\n":      "3 write_files[0].mode: is not a key that cloud-init knows here\n",
		"write_files:\n  - path: /a\n    permissions: 0644\n": "3 write_files[0].permissions: is text, but YAML reads it as another type: write it in quotes\n",
		"write_files: [{path: /a, encoding: rot13}]\n":        "1 write_files[0].encoding: is not gz, gzip, gz+base64, gzip+base64, gz+b64, gzip+b64, b64, base64 or text/plain\n",
		"users:\n  - {gecos: me}\n":                           "2 users[0]: has no name\n",
		"runcmd: []\n":                                        "1 runcmd: has 0 entries, and needs at least 1\n",
		"package_update: maybe\n":                             "1 package_update: must be true or false, not text\n",
		// Of the merge.
		"hostname: x\npassword: hunter2\n":                                     "1 hostname: " + cloudinit.WhyNoHostname + "\n2 password: write chpasswd: {expire: false, users: [{name: …, password: …}]}\n",
		"chpasswd: {users: [{name: a, password: b}]}\n":                        "1 chpasswd: a password that has expired stops the agent's login too: write expire: false\n",
		"write_files:\n  - {path: //etc/ssh/../ssh/sshd_config, content: a}\n": "2 write_files[0]: /etc/ssh/sshd_config: it could lock the agent out: write ssh_pwauth or disable_root, or change it in runcmd\n",
		"write_files: [{path: /home/ubuntu/.ssh/authorized_keys}]\n":           "1 write_files[0]: /home/ubuntu/.ssh/authorized_keys: the agent's key is in such a file: write ssh_authorized_keys\n",
		"mounts: [[sdb, /var/lib/rancher/k3s/]]\n":                             "1 mounts[0][1]: /var/lib/rancher/k3s: a recreated guest must not find the data of its earlier k3s: mount /var/lib/rancher/k3s/storage, which has the volumes of pods\n",
		"fs_setup:\n  - {device: /dev/sdb, filesystem: ext4, partition: none, overwrite: true}\n": "2 fs_setup[0].partition: " + cloudinit.WhyNotAgain + "write partition: auto, which takes the whole disk or its first partition without a file system\n" +
			"2 fs_setup[0].overwrite: " + cloudinit.WhyNotAgain + "write overwrite: false\n",
		"fs_setup: [{device: /dev/sdb.1, filesystem: ext4}]\n": "1 fs_setup[0].device: " + cloudinit.WhyNotAgain + "name the disk without a partition, and write partition: auto\n",
		"users: {name: me}\n": "1 users: must be a list, not a mapping (e.g. users: [default, {name: me}])\n",
	} {
		c, found := cloudinit.ReadText(text, schema.Check)
		if diff := cmp.Diff(want, said(found)); diff != "" || c != nil {
			t.Errorf("%s\n%s", text, diff)
		}
	}
	c := must(t, "users:\n  - name: default\n    sudo: false\n  - name: me\n    shell: /bin/zsh\n    sudo: null\n  - {name: me, no-create-home: true}\n")
	if diff := cmp.Diff("3 users[0].sudo: the agent logs in as debian, and needs this as it is: leave it out\n", said(c.CheckLogin("debian"))); diff != "" {
		t.Error(diff)
	}
	if got := said(c.CheckLogin("me")); strings.Count(got, "\n") != 4 {
		t.Error(got)
	}
}

// Aliases that write out to gigabytes, and one inside itself.
func TestABombIsAFault(t *testing.T) {
	text := "a: &a [x, x, x, x, x, x, x, x, x]\n"
	for c := 'b'; c < 'j'; c++ {
		text += fmt.Sprintf("%c: &%c [%s*%c]\n", c, c, strings.Repeat(fmt.Sprintf("*%c, ", c-1), 8), c-1)
	}
	for _, text := range []string{text, "a: &a [*a]\n", "a: &a {<<: *a}\n"} {
		if c, found := cloudinit.ReadText(text, schema.Check); c != nil || !strings.Contains(said(found), "has more than 100000 entries") {
			t.Errorf("%.40s: %v %s", text, c, said(found))
		}
	}
}

func TestAGuestsKeysReplaceThoseOfDefaults(t *testing.T) {
	defaults := must(t, "packages: [git]\nruncmd: [a]\ntimezone: UTC\n")
	guest := must(t, "runcmd:\npackages: [vim]\nlocale: de_DE.UTF-8\n")
	merged, err := guest.Over(defaults)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff("packages: [vim]\nlocale: de_DE.UTF-8\ntimezone: UTC\n", merged.Text()); diff != "" {
		t.Error(diff)
	}
	again := must(t, merged.Text())
	if again.Text() != merged.Text() {
		t.Error("what is sent reads as something else")
	}
	if none, err := must(t, "packages:\n").Over(nil); err != nil || none.Text() != "" {
		t.Errorf("%q %v", none.Text(), err)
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
	must(t, `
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
		t.Error(diff)
	}
}
