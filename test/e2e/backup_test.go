//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/homeiac/homelab/test/expect"
)

// backupDestinations returns the names of the backups, newest first, and the destinations of each.
func (l *lab) backupDestinations(args ...string) (names []string, places map[string][]string) {
	l.t.Helper()
	places = map[string][]string{}
	for _, b := range decode[struct {
		Backups []struct{ Name, Place string }
	}](l, 0, l.hlctl(append([]string{"backup", "ls", "-o", "json"}, args...)...)).Backups {
		names = append(names, b.Name)
		places[b.Name] = append(places[b.Name], b.Place)
	}
	return slices.Compact(names), places
}

// awaitBackup waits until the newest backup is newer than after, and is at exactly these destinations.
func (l *lab) awaitBackup(after string, want ...string) (name string) {
	l.t.Helper()
	l.eventually("a backup in "+strings.Join(want, ", "), func() (bool, string) {
		names, places := l.backupDestinations()
		name = append(names, "")[0]
		return name > after && slices.Equal(places[name], want), fmt.Sprint(places)
	})
	return name
}

// mustPrint runs hlctl, and wants an exit code and some words in its output.
func (l *lab) mustPrint(exit int, command string, words ...string) {
	l.t.Helper()
	r := l.hlctl(strings.Fields(command)...)
	text := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	if r.exit != exit || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) }) {
		l.t.Errorf("want exit %d and %q: %s", exit, words, r)
	}
}

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (l *lab) removeAll(pattern string) {
	l.t.Helper()
	paths, _ := filepath.Glob(pattern)
	if len(paths) == 0 {
		l.t.Fatalf("there is no %s", pattern)
	}
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			l.t.Fatal(err)
		}
	}
}

func TestBackupsAreCopiedVerifiedAndRestored(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{})
	usb := t.TempDir()
	key := " --fleet-key " + l.path("pki", "fleet.key")
	l.mustPrint(1, "backup create", "no Spec was applied yet")

	spec := l.withShortTimeouts(l.spec, oneServer, func(d doc) { d["backups"] = doc{"folder": usb, "keep": 1} })
	l.mustSay(l.hlctl("apply", "-f", spec, "--yes"), 3, "cannot be written to", "mkdir -p "+usb+" && touch "+usb+"/.homelab-backups")
	l.mustSay(l.hlctl("apply", "-f", spec, "--yes"), 3, "cannot be written to")
	first := l.awaitBackup("", "controller-1", "pve1", "pve2")
	l.mustPrint(0, "spec", "folder: "+usb)
	l.mustPrint(3, "backup create", "touch "+usb+"/.homelab-backups", "copy verified: pve1 and pve2")
	l.mustPrint(0, "status", "The backup in "+usb+" has failed", "hlctl backup create")

	mustWrite(t, filepath.Join(usb, ".homelab-backups"), "")
	l.mustApply(spec, 0)
	if copies, _ := l.backupDestinations("--from", usb); len(copies) == 0 {
		t.Error("the apply after the fix has written no copy")
	}
	l.mustPrint(0, "backup create", "copy verified: "+usb)
	everywhere := []string{"controller-1", "pve1", "pve2", usb}
	created := l.awaitBackup(first, everywhere...)

	l.mustChangeNothing(spec)
	l.putEtcdValue("photos", "3000")
	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	withSnapshot := l.awaitBackup(created, everywhere...)
	if names, _ := l.backupDestinations(); names[1] != created {
		t.Errorf("an apply without changes has written a backup: %v", names)
	}

	l.mustPrint(0, "backup ls", "controller-1, pve1, pve2, folder")
	l.mustPrint(0, "backup verify"+key, withSnapshot+" is intact", "before, with its token")
	l.mustPrint(1, "backup verify --fleet-key "+l.path("pki", "gossip.keys"), "cannot decrypt the backup with this fleet key")
	l.mustPrint(0, "backup get --dir "+l.dir, withSnapshot)

	// The hosts lose their snapshots. Later backups carry the last one, and it can be restored.
	l.removeAll(l.path("hosts", "*", "agent", "state", "snapshots"))
	for range 3 {
		l.mustPrint(0, "backup create", "etcd snapshot before")
	}
	l.mustPrint(0, "k3s snapshot ls", "before (backup)")
	l.putEtcdValue("photos", "none")
	l.mustDo(0, "k3s", "restore", "before", "-f", spec, "--confirm", "homelab")
	l.mustHaveEtcdValue("photos", "3000")

	// A controller without its records deletes no earlier backup.
	l.mustPrint(0, "backup create")
	l.fault("controller-kill", "controller-1")
	l.mustPrint(0, "backup verify "+l.path(withSnapshot)+key, "is intact")
	earlier, _ := l.backupDestinations("--from", usb)

	l.removeAll(l.path("controllers", "controller-1", "state", "store"))
	l.fault("controller-start", "controller-1")
	l.awaitOnline("pve1", "pve2", "pve3")

	l.mustPrint(1, "backup create", "no Spec was applied yet")
	l.apply(spec)
	for range 3 {
		l.mustPrint(0, "backup create")
	}
	if _, places := l.backupDestinations(); !slices.Equal(places[earlier[0]], everywhere) {
		t.Errorf("%s is no longer everywhere: %v", earlier[0], places)
	}
}

func TestBackupStorageGetsTheGuestsAndOurBackupsForRecover(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2, more: realNodeGrace})
	l.addExportedNAS()
	l.spec = l.withShortTimeouts(l.spec, oneServer, func(d doc) {
		d["backups"] = doc{"storage": "nas"}
		at(d, "guests")["scratch"] = doc{"host": "pve2", "vmid": 300, "memory": "1GiB", "backup": "exclude"}
	})
	l.mustApply(l.spec, 0)
	nas := l.path("exports", l.net+".60", "backup")
	if copies, _ := l.backupDestinations("--from", nas+"/homelab"); len(copies) == 0 {
		t.Error("the apply has written no copy")
	}

	l.mustPrint(0, "backup create", "copy verified: /mnt/pve/nas/homelab", "2 to back up", "2 done")
	archives, _ := filepath.Glob(nas + "/dump/*.vma.zst")
	expect.Equal(t, "archives", len(archives), 2)

	l.fault("storage-off", "pve2/nas")
	l.mustPrint(3, "backup create", "k3s-2 pve2 failed", "1 done, 1 failed")

	// A destination that has worked fails no apply.
	l.fault("storage-off", "pve1/nas")
	l.mustPrint(3, "backup create", "storage nas is not mounted")
	expect.Absent(t, l.hlctl("apply", "-f", l.spec, "--yes").stdout, "cannot be written")
	written, _ := filepath.Glob(l.path("hosts", "*", "root/mnt/pve/nas/homelab"))
	expect.None(t, "folders in an empty mount point", written)

	// Only the keys and the NAS are left.
	l.fault("controller-kill", "controller-1")
	l.fault("agent-kill", "pve1")
	l.fault("agent-kill", "pve2")
	l.config = l.savedKeys()
	h := newSSHHost(l, "pve1", l.net+".1")
	args := slices.Concat([]string{"recover", "--yes", "--package", l.path("dist"), "--checksum", h.buildPackage()}, h.loginArgs())
	l.mustSay(l.hlctl(args...), 1, "add your backup storage in Proxmox")

	expect.NoError(t, "MkdirAll", os.MkdirAll(h.path("/etc/pve"), 0o755))
	expect.NoError(t, "Symlink", os.Symlink(nas, h.path("/nas")))
	mustWrite(t, h.path("/etc/pve/storage.cfg"), "nfs: nas\n\tpath /nas\n\tcontent backup\n")
	l.mustSay(l.hlctl(args...), 0, "with the backup of", "/nas/homelab on")
	l.mustPrint(0, "spec", "storage: nas")
}

// addExportedNAS adds the storage nas in Proxmox. All hosts of the cluster mount it, also those that join later.
func (l *lab) addExportedNAS() {
	l.t.Helper()
	l.addExportedNASOn("pve1")
}

func (l *lab) addExportedNASOn(host string) {
	l.t.Helper()
	l.onHost(host, "pvesm add nfs nas --server "+l.net+".60 --export /backup --content backup")
}

// onHost runs a command on the host pveN, and returns its output.
func (l *lab) onHost(host, line string) string {
	l.t.Helper()
	address := l.net + "." + strings.TrimPrefix(host, "pve")
	out, err := inOwnSession(exec.Command("ssh", "-n", "-F", l.path("hosts.ssh_config"), "root@"+address, line)).CombinedOutput()
	if err != nil {
		l.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// seaweed is a real S3 server on loopback, with the bucket homelab.
type seaweed struct {
	*os.Process
	program, master, address string
}

func startSeaweed(t *testing.T) *seaweed {
	t.Helper()
	program := needsProgram(t, "weed")
	dir := t.TempDir()
	ports := ownPorts(t, 8)
	mustWrite(t, filepath.Join(dir, "s3.json"), `{"identities": [{"name": "test", "credentials": [{"accessKey": "id", "secretKey": "hunter2"}], "actions": ["Admin", "Read", "Write", "List"]}]}`)
	args := []string{
		"server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.raftHashicorp", "-master.electionTimeout=1s", "-master.volumeSizeLimitMB=16",
		"-volume.max=30", "-volume.minFreeSpace=0", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
	}
	for i, part := range []string{"master", "volume", "filer", "s3"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", part, ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", part, ports[2*i+1]))
	}
	return &seaweed{startProgram(t, dir, program, args...), program, fmt.Sprintf("127.0.0.1:%d.%d", ports[0], ports[1]), fmt.Sprint("127.0.0.1:", ports[6])}
}

// setQuota limits the bucket. The server then refuses writes if the bucket holds more.
func (s *seaweed) setQuota(t *testing.T, mebibytes int) {
	t.Helper()
	cmd := inOwnSession(exec.CommandContext(t.Context(), s.program, "shell", "-master="+s.master))
	cmd.Stdin = strings.NewReader(fmt.Sprintf("s3.bucket.quota -name=homelab -op=set -sizeMB=%d\ns3.bucket.quota.enforce -apply\n", mebibytes))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("set the quota: %v: %s", err, out)
	}
}

func TestBackupsGoToARealS3Server(t *testing.T) {
	runInParallel(t)
	s3 := startSeaweed(t)
	l := newLab(t, options{hosts: 1, more: realNodeGrace})
	bucket := "http://" + s3.address + "/homelab/fleet"
	keys := l.path("files", "s3.env")
	spec := l.withShortTimeouts(l.spec, func(d doc) { d["backups"] = doc{"s3": doc{"url": bucket, "credentials": keys}, "keep": 2} })
	l.mustSay(l.hlctl("apply", "-f", spec, "--yes"), 3, "AWS_ACCESS_KEY_ID")
	l.mustPrint(3, "backup create", "file "+keys+" does not exist", "copy verified: pve1")

	client, err := minio.New(s3.address, &minio.Options{Creds: credentials.NewStaticV4("id", "hunter2", ""), MaxRetries: 1})
	if err != nil {
		t.Fatal(err)
	}
	l.eventually("a bucket", func() (bool, string) {
		_ = client.MakeBucket(t.Context(), "homelab", minio.MakeBucketOptions{}) // it may exist
		_, err := client.PutObject(t.Context(), "homelab", "fleet/photo.jpg", bytes.NewReader(make([]byte, 2<<20)), 2<<20, minio.PutObjectOptions{})
		return err == nil, fmt.Sprint(err)
	})

	mustWrite(t, keys, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=wrong\n")
	l.mustPrint(3, "backup create", "SignatureDoesNotMatch")
	mustWrite(t, keys, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hunter2\n")
	for range 3 {
		l.mustPrint(0, "backup create", "copy verified: "+bucket)
	}

	from := []string{"--from", bucket, "--credentials", keys}
	kept, _ := l.backupDestinations(from...)
	if _, err := client.StatObject(t.Context(), "homelab", "fleet/photo.jpg", minio.StatObjectOptions{}); err != nil {
		t.Fatalf("the photo: %v", err)
	}
	if len(kept) != 2 {
		t.Fatalf("backups in the bucket = %v, want 2 of them", kept)
	}
	l.mustPrint(0, "backup verify --fleet-key "+l.path("pki", "fleet.key")+" "+strings.Join(from, " "), kept[0]+" is intact")

	// Slow: the server is frozen. A run and the host's copy do not wait for it.
	_ = s3.Signal(syscall.SIGSTOP)
	l.mustDo(0, "k3s", "snapshot", "--name", "one")
	l.mustDo(0, "k3s", "snapshot", "--name", "two")
	l.eventually("the host's copy", func() (bool, string) {
		r := l.hlctl("backup", "verify", "--fleet-key", l.path("pki", "fleet.key"), "--from", l.host("pve1", "..", "agent", "state", "backups"))
		return strings.Contains(r.stdout, "two, with its token"), r.String()
	})
	_ = s3.Signal(syscall.SIGCONT)
	l.awaitBackup(kept[0], "controller-1", "pve1", bucket)

	// Full: no older backup is deleted to make room.
	l.eventually("a full bucket", func() (bool, string) {
		s3.setQuota(t, 1) // the server learns its use some seconds late
		r := l.hlctl("backup", "create")
		return r.exit == 3, r.String()
	})
	kept, _ = l.backupDestinations(from...)
	l.mustPrint(3, "backup create", "the S3 server returned")
	now, _ := l.backupDestinations(from...)
	expect.Equal(t, "backups in the full bucket", len(now), 2)
	if !slices.Equal(now, kept) {
		t.Errorf("backups in the full bucket = %v, want %v", now, kept)
	}

	// Gone.
	_ = s3.Kill()
	l.mustPrint(3, "backup create", "the S3 server does not respond", "copy verified: pve1")
	l.mustPrint(0, "status", "The backup in "+bucket+" has failed")
	l.mustPrint(0, "backup ls", bucket+" did not respond")
	l.mustChangeNothing(spec)
}
