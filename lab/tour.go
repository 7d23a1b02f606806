package lab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// scene is one command of the tour. It must succeed.
type scene struct {
	say     string
	command string // as a person types it
	// want must appear in the command's output.
	want string
	// polls repeats the command until it prints want, for what takes seconds to be noticed. Only the last
	// output is shown.
	polls bool
	// prepare does, without output, what a real user or a real Kubernetes would have done before the command.
	prepare func(*tour, context.Context) error
}

// tourSpec is the Spec of the tour. Its range is in the lab's network.
const tourSpec = `apiVersion: homelab/v1
name: home
networks:
  lan: {range: %[1]s.20-%[1]s.49}
guests:
  server: {count: 3, k3s: {role: server}}
  worker:
    count: 3
    k3s: {role: agent}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
backups: {storage: nas}
`

const (
	photosFolder = "/var/lib/rancher/k3s/storage/photos"
	photo        = photosFolder + "/beach.jpg"
	photoContent = "A sunset at the beach"

	// photosVolume is the volume that k3s's provisioner would create for the claim default/photos.
	photosVolume = `apiVersion: v1
kind: PersistentVolume
metadata: {name: photos}
spec:
  claimRef: {namespace: default, name: photos}
  local: {path: ` + photosFolder + `}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-1]}]
`
)

var scenes = []scene{
	{say: "apply assigns everything else automatically, and creates the cluster:", command: "hlctl apply --yes", want: "7 done"},
	{say: "The same command again finds nothing to do:", command: "hlctl apply --yes", want: "nothing to do"},
	{say: "Now break something. One of the VMs crashes:", command: "hl-lab fault guest-crash server-2"},
	{say: "status shows the problem, and the commands that fix it:", command: "hlctl status", want: "hlctl apply", polls: true},
	{say: "Run the last one. apply starts the VM, and would recreate it if that did not help:", command: "hlctl apply --yes", want: "started"},
	{say: "The cluster is healthy again:", command: "hlctl k3s members", want: "server-2 server member healthy", polls: true},
	{say: "An application has stored a photo in its volume:", command: "hlctl volumes", want: "default/photos", prepare: (*tour).storePhoto},
	{say: "Proxmox backs the VMs up each night. To make a backup now:", command: "hlctl backup create", want: "6 done"},
	{say: "Somebody deletes the photo:", command: "hlctl exec worker-1 -- rm " + photo},
	{say: "One command gets it from the backup:", command: "hlctl volumes restore default/photos/beach.jpg --yes", want: "files restored"},
	{say: "The photo is back:", command: "hlctl exec worker-1 -- cat " + photo, want: photoContent},
}

// pollTimeout is how long a scene that polls may take.
const pollTimeout = 20 * time.Second

// Tour shows the main job from nothing: apply creates a cluster, a VM crashes, status names the problem, and apply
// repairs it. Then a deleted file comes back from a backup. Tour prints each command with its output, and returns an
// error if one did not do what it should. It leaves nothing running.
func Tour(ctx context.Context, bin string, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "hl-tour")
	if err != nil {
		return err
	}
	start := time.Now()
	t := &tour{dir: dir, bin: bin, out: out}
	defer func() {
		err = errors.Join(err, t.stopLab(err != nil))
	}()

	fmt.Fprintln(out, "# Starting a simulated NAS, and three simulated hosts as Proxmox installs them.\n# The rest is the real homelab.")
	if err := t.runQuietly(ctx, "hl-lab", "up", "--hosts", "3", "--layout", "lvm", "--detach"); err != nil {
		return err
	}
	l, err := Open(dir)
	if err != nil {
		return err
	}
	if err := addNAS(ctx, l); err != nil {
		return err
	}
	if err := t.writeSpec(l); err != nil {
		return err
	}

	for _, s := range scenes {
		if err := t.playScene(ctx, s); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\n# That was the tour, in %.0f s. For a lab of your own: docs/developers/lab.md\n", time.Since(start).Seconds())
	return nil
}

type tour struct {
	dir, bin string
	out      io.Writer
}

// addNAS adds the storage nas to the lab's Proxmox cluster.
func addNAS(ctx context.Context, l *Lab) error {
	var said bytes.Buffer
	args := []string{"add", "nfs", "nas", "--server", l.Net + ".60", "--export", "/backup", "--content", "backup"}
	if code := l.runAs(ctx, "admin", "pve1", "pvesm", args, nil, &said, &said); code != 0 {
		return fmt.Errorf("pvesm add exited with %d\n%s", code, &said)
	}
	return nil
}

// storePhoto stands in for an application, because nothing runs in the lab's pods.
func (t *tour) storePhoto(ctx context.Context) error {
	writePhoto := fmt.Sprintf("mkdir %s && echo %q >%s", photosFolder, photoContent, photo)
	if err := t.runQuietly(ctx, "hlctl", "exec", "worker-1", "--", "sh", "-c", writePhoto); err != nil {
		return err
	}

	createVolume := "echo '" + photosVolume + "' | k3s kubectl create -f -"
	return t.runQuietly(ctx, "hlctl", "exec", "server-1", "--", "sh", "-c", createVolume)
}

// writeSpec replaces the lab's own Spec with the short one, and prints it.
func (t *tour) writeSpec(l *Lab) error {
	text := fmt.Appendf(nil, tourSpec, l.Net)
	fmt.Fprintf(t.out, "\n# This is the whole Spec:\n$ cat homelab.yaml\n%s", text)
	return writeFile(l.path("homelab.yaml"), text, 0o644)
}

// playScene runs one scene and prints it.
func (t *tour) playScene(ctx context.Context, s scene) error {
	if s.prepare != nil {
		if err := s.prepare(t, ctx); err != nil {
			return err
		}
	}

	fmt.Fprintf(t.out, "\n# %s\n$ %s\n", s.say, s.command)
	live := t.out
	if s.polls {
		live = io.Discard
	}

	for deadline := time.Now().Add(pollTimeout); ; sleep.For(ctx, 300*time.Millisecond) {
		text, err := t.runCommand(ctx, strings.Fields(s.command), live)
		if err == nil && !strings.Contains(collapseSpaces(text), s.want) {
			err = fmt.Errorf("%s did not print %q", s.command, s.want)
		}
		if !s.polls {
			return err
		}
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			fmt.Fprint(t.out, text)
			return err
		}
	}
}

// collapseSpaces makes runs of blanks one, so that a table's width does not matter.
func collapseSpaces(s string) string { return strings.Join(strings.Fields(s), " ") }

// runQuietly runs a command whose output is only of interest if the command fails.
func (t *tour) runQuietly(ctx context.Context, argv ...string) error {
	if text, err := t.runCommand(ctx, argv, io.Discard); err != nil {
		return fmt.Errorf("%w\n%s", err, text)
	}
	return nil
}

// runCommand runs a command in the lab's folder, and adds the flag that names the lab. It returns the output, which it also
// copies to live.
func (t *tour) runCommand(ctx context.Context, argv []string, live io.Writer) (string, error) {
	flag := "--config=" + filepath.Join(t.dir, "hlctl.yaml")
	if argv[0] == "hl-lab" {
		flag = "--dir=" + t.dir
	}
	cmd := exec.CommandContext(ctx, filepath.Join(t.bin, argv[0]), append([]string{flag}, argv[1:]...)...)
	var out bytes.Buffer
	both := io.MultiWriter(&out, live)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.dir, both, both
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w", strings.Join(argv, " "), cmp.Or(context.Cause(ctx), err))
	}
	return out.String(), nil
}

// stopLab stops the lab and removes its folder. After a failure, the folder is kept for inspection.
func (t *tour) stopLab(failed bool) error {
	l, err := Open(t.dir)
	if err == nil {
		err = l.Down()
	}
	if failed {
		fmt.Fprintf(t.out, "The lab's files and logs are kept in %s.\n", t.dir)
		return err
	}
	return errors.Join(err, removeAll(t.dir))
}

// removeAll removes a lab's folder, in which guests have made folders that
// cannot be written.
func removeAll(dir string) error {
	_ = filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if d != nil && d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return nil
	})
	return os.RemoveAll(dir)
}
