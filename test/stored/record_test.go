//go:build manual

package stored

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/sys/wait"
)

var releaseFlag = flag.String("release", "", "the line of test/releases.txt whose fixture is recorded")

// removed replaces secrets, private keys and the data of etcd snapshots.
const removed = "removed\n"

// The first release that has a feature.
const (
	sinceNewSpec        = "5e43cae"
	sinceBackups        = "a7c18d1"
	sinceAllowsSnippets = "c594e4f"
	sinceUpdates        = "c594e4f"
)

// recorder runs the programs of a release in a lab, and collects what they store.
type recorder struct {
	t       *testing.T
	release string
	bin     string // has the release's programs, and the present hl-lab, which starts the programs beside it
	lab     string
	files   map[string][]byte
}

func TestRecordFixture(t *testing.T) {
	if !slices.Contains(listReleases(t), *releaseFlag) {
		t.Skip("name a line of test/releases.txt with -release")
	}
	r := &recorder{t: t, release: *releaseFlag, bin: t.TempDir(), files: map[string][]byte{}}
	r.installPrograms()
	r.startLab()

	spec := string(r.read("homelab.yaml"))
	r.createCluster(spec)
	r.addSecondSpec(spec)
	r.failVerifyCommand(spec)
	r.hlctl("token", "create", "pve9", "--address", "127.0.0.9")
	r.interruptUpdate()
	r.run("hl-lab", "fault", "--dir", r.lab, "controller-kill", "controller-1")

	records, _ := readStore(t, r.path("controllers/controller-1/state/store"))
	r.files[storeFile] = withoutRepetitions(records).format()
	r.collectFiles()
	r.writeFixture()
}

func (r *recorder) has(since string) bool {
	releases := listReleases(r.t)
	return slices.Index(releases, r.release) >= slices.Index(releases, since)
}

func (r *recorder) path(name string) string { return filepath.Join(r.lab, name) }

func (r *recorder) read(name string) []byte {
	data, err := os.ReadFile(r.path(name))
	check(r.t, err)
	return data
}

func (r *recorder) glob(pattern string) []string {
	names, err := fs.Glob(os.DirFS(r.lab), pattern)
	check(r.t, err)
	return names
}

// command has no context, because the cleanup uses it too.
func (r *recorder) command(program string, args ...string) *exec.Cmd {
	if program == "hlctl" {
		args = append([]string{"--config", r.path("hlctl.yaml")}, args...)
	}
	return exec.CommandContext(context.Background(), filepath.Join(r.bin, program), args...)
}

func (r *recorder) mustSucceed(cmd *exec.Cmd) {
	r.t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

func (r *recorder) run(program string, args ...string) { r.mustSucceed(r.command(program, args...)) }
func (r *recorder) hlctl(args ...string)               { r.run("hlctl", args...) }

// apply returns the command that applies a text.
func (r *recorder) apply(spec string, args ...string) *exec.Cmd {
	check(r.t, os.WriteFile(r.path("homelab.yaml"), []byte(spec), 0o600))
	return r.command("hlctl", append([]string{"apply", "-f", r.path("homelab.yaml"), "--yes"}, args...)...)
}

func (r *recorder) await(what string, happened func() bool) {
	if !wait.Until(r.t.Context(), 5*time.Millisecond, 2*time.Minute, happened) {
		r.t.Fatalf("timeout while waiting for %s", what)
	}
}

func (r *recorder) installPrograms() {
	r.mustSucceed(exec.CommandContext(r.t.Context(), "../build-release.sh", r.release))

	built := "../../bin/releases/" + r.release
	r.mustSucceed(exec.CommandContext(r.t.Context(), "cp", "../../bin/hl-lab", built+"/hlctl", built+"/hl-agent", built+"/hl-controller", r.bin))
}

// startLab starts a lab with the fleet key of the fixtures.
func (r *recorder) startLab() {
	dir, err := os.MkdirTemp("", "fixture") // the path of t.TempDir is too long for the lab's sockets
	check(r.t, err)
	r.lab = dir
	up := []string{"up", "--dir", dir, "--detach", "--hosts", "2", "--learner-tick", "200ms", "--node-grace", "40s"}
	r.t.Cleanup(func() {
		r.run("hl-lab", "down", "--dir", dir)
		check(r.t, os.RemoveAll(dir))
	})

	r.run("hl-lab", up...)
	r.run("hl-lab", "down", "--dir", dir)
	check(r.t, os.WriteFile(r.path("pki/fleet.key"), []byte(base64.StdEncoding.EncodeToString(fleetKeyBytes)), 0o600))
	for _, state := range append(r.glob("hosts/*/agent/state"), "controllers/controller-1/state") {
		check(r.t, os.RemoveAll(r.path(state)))
	}
	r.run("hl-lab", up...)

	if !r.has(sinceAllowsSnippets) {
		config := bytes.Replace(r.read("pmxcfs/storage.cfg"), []byte(",import"), []byte(",import,snippets"), 1)
		check(r.t, os.WriteFile(r.path("pmxcfs/storage.cfg"), config, 0o600))
	}
}

// createCluster also collects an intent, which exists only while its VM is being created.
func (r *recorder) createCluster(spec string) {
	apply := r.apply(spec)
	apply.Stderr = os.Stderr
	check(r.t, apply.Start())
	r.await("an intent", func() bool {
		intent, err := os.ReadFile(r.path("hosts/pve1/agent/state/intents/201.json"))
		r.files[agentFolder+"intents/201.json"] = intent
		return err == nil
	})
	check(r.t, apply.Wait())

	r.hlctl("k3s", "snapshot", "--yes")
}

// addSecondSpec applies a Spec with another name. The releases before several Specs set it aside.
func (r *recorder) addSecondSpec(spec string) {
	if !r.has(sinceNewSpec) {
		return
	}

	const guests = "guests:\n  aside-1: {host: pve2, memory: 1GiB, networks: [{network: lan}]}\n"
	shared, _, _ := strings.Cut(spec, "\nguests:")
	aside := strings.NewReplacer("name: homelab", "name: aside", "vmids: 201-299", "vmids: 301-399").Replace(shared) + "\n" + guests
	r.mustSucceed(r.apply(aside, "--new-spec", "aside"))
	r.mustSucceed(r.apply(spec, "--new-spec", fleet))
}

// failVerifyCommand leaves a password in the records of a failed run and in a backup, and then removes it from the Spec.
func (r *recorder) failVerifyCommand(spec string) {
	withCommand := func(verify string) string {
		app := fmt.Sprintf("\nguests:\n  app: {host: pve1, vmid: 203, memory: 1GiB, networks: [{network: lan}], verify: [%s]}", verify)
		return strings.Replace(spec, "\nguests:", app, 1)
	}
	if r.has(sinceUpdates) {
		spec = strings.Replace(spec, "timeouts: {", "timeouts: {verify: 1s, ", 1)
	}

	if out, _ := r.apply(withCommand(command + password)).CombinedOutput(); !bytes.Contains(out, []byte("exit 1")) {
		r.t.Fatalf("the verify command has not failed:\n%s", out)
	}
	r.collectBackup()
	r.mustSucceed(r.apply(withCommand(command)))
}

// interruptUpdate returns while an update is installing packages, so that its goal stays in the store.
func (r *recorder) interruptUpdate() {
	if !r.has(sinceUpdates) {
		r.hlctl("pause")
		return
	}

	r.run("hl-lab", "fault", "--dir", r.lab, "updates", "pve1", "plain,kernel")
	r.run("hl-lab", "fault", "--dir", r.lab, "updates", "k3s-2", "plain,kernel,install=5m")
	update := r.command("hlctl", "update", "--hosts", "--yes", "-o", "json")
	log, err := os.Create(r.path("update.log"))
	check(r.t, err)
	update.Stdout = log
	update.Stderr = os.Stderr
	check(r.t, update.Start())
	r.t.Cleanup(func() {
		_ = update.Process.Kill()
		_ = update.Wait()
		_ = log.Close()
	})

	started := regexp.MustCompile(`step-started.*install/pve2/k3s-2`)
	r.await("the installation", func() bool { return started.Match(r.read("update.log")) })
}

// collectBackup collects the decrypted entries of a new backup.
func (r *recorder) collectBackup() {
	if !r.has(sinceBackups) {
		return
	}
	r.hlctl("backup", "create")
	check(r.t, os.Mkdir(r.path("saved"), 0o700))
	r.hlctl("backup", "get", "--dir", r.path("saved"))

	identity, err := backup.AgeIdentity(fleetKey(r.t))
	check(r.t, err)
	plain, err := age.Decrypt(bytes.NewReader(r.read(r.glob("saved/*")[0])), identity)
	check(r.t, err)

	archive := tar.NewReader(plain)
	for i := 1; ; i++ {
		entry, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		check(r.t, err)
		data, err := io.ReadAll(archive)
		check(r.t, err)

		if entry.Name == "records.json" {
			var records keyValues
			check(r.t, json.Unmarshal(data, &records))
			data = withoutRepetitions(records).format()
		}
		r.files[fmt.Sprintf("%s%d/%s", backupFolder, i, entry.Name)] = data
	}
}

func (r *recorder) collectFiles() {
	const state = "hosts/pve1/agent/state/"
	for _, name := range append(r.glob(state+"*"), r.glob(state+"*/*")...) {
		data, err := os.ReadFile(r.path(name))
		if err == nil && path.Ext(name) != ".age" { // folders, and copies of the backups
			r.files[agentFolder+strings.TrimPrefix(name, state)] = data
		}
	}

	for _, name := range r.glob("hosts/pve1/root/var/lib/vz/template/homelab/*.json") {
		r.files[imageFolder+path.Base(name)] = r.read(name)
	}
	for _, name := range r.glob("pmxcfs/nodes/*/qemu-server/*.conf") {
		r.files[vmFolder+path.Base(name)] = r.read(name)
	}
}

var (
	jsonField = regexp.MustCompile(`"\w+":|"EVENT_KIND_\w+"`)
	logKey    = regexp.MustCompile(`^(events|audit|why|trail)/`)
)

// withoutRepetitions keeps one entry of each form from the logs of a store, and all that are about a verify command.
func withoutRepetitions(all keyValues) keyValues {
	kept := keyValues{}
	seen := map[string]bool{}
	for _, key := range all.sortedKeys() {
		log := logKey.FindString(key)
		form := log + strings.Join(jsonField.FindAllString(string(all[key]), -1), "")
		if log == "" || !seen[form] || bytes.Contains(all[key], []byte("verify")) {
			kept[key] = all[key]
		}
		seen[form] = true
	}

	if kept["trust/ring"] != nil { // the sealed gossip keys
		kept["trust/ring"] = []byte(removed)
	}
	return kept
}

var (
	specText     = regexp.MustCompile(`"text":"[A-Za-z0-9+/=]{200,}"`)
	k3sPassword  = regexp.MustCompile(`(K10[0-9a-f]{64}::\w+:)[^"\s]+`)
	snapshotSize = regexp.MustCompile(`"bytes": *"\d+"`)
)

// writeFixture writes the files without secrets, and without anything that names this machine.
func (r *recorder) writeFixture() {
	bootID, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	check(r.t, err)
	replacements := []string{
		r.lab, "/lab",
		strings.TrimSpace(string(bootID)), "00000000-0000-0000-0000-000000000000",
		strings.TrimSpace(string(r.read("pki/gossip.keys"))), base64.StdEncoding.EncodeToString(make([]byte, 32)),
	}
	for name, data := range r.files {
		switch {
		case path.Ext(name) == ".db":
			replacements = append(replacements, fmt.Sprintf("%x", sha256.Sum256(data)), fmt.Sprintf("%x", sha256.Sum256([]byte(removed))))
			r.files[name] = []byte(removed)
		case bytes.Contains(data, []byte("PRIVATE KEY")):
			r.files[name] = []byte(removed)
		}
	}
	replacer := strings.NewReplacer(replacements...)

	fixture := &txtar.Archive{Comment: fmt.Appendf(nil, "What the release %s has stored. See doc.go.\n", r.release)}
	for _, name := range slices.Sorted(maps.Keys(r.files)) {
		text := replacer.Replace(string(r.files[name]))
		text = k3sPassword.ReplaceAllString(text, "${1}removed")
		text = specText.ReplaceAllStringFunc(text, func(field string) string {
			spec, err := base64.StdEncoding.DecodeString(strings.Split(field, `"`)[3])
			check(r.t, err)
			return fmt.Sprintf(`"text":%q`, base64.StdEncoding.EncodeToString([]byte(replacer.Replace(string(spec)))))
		})
		if strings.HasPrefix(name, agentFolder+"snapshots/") || path.Base(name) == "contents.json" {
			text = snapshotSize.ReplaceAllString(text, fmt.Sprintf(`"bytes":"%d"`, len(removed)))
		}
		fixture.Files = append(fixture.Files, txtar.File{Name: name, Data: []byte(text)})
	}
	check(r.t, os.WriteFile(fixturePath(r.release), txtar.Format(fixture), 0o644))
}
