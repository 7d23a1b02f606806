package mount

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed users.sh
var usersScript string

// mountPoint is a line of the guest's table of mounts.
type mountPoint struct {
	device string // MAJOR:MINOR
	root   string // the folder of that file system which is shown
	target string
}

type mountPoints []mountPoint

func (j *job) mountPoints(ctx context.Context) (all mountPoints, err error) {
	out, err := j.run(ctx, "list the mounts", "findmnt -rno MAJ:MIN,FSROOT,TARGET", nil)
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 3 {
			all = append(all, mountPoint{f[0], unescape(f[1]), unescape(f[2])})
		}
	}
	return all, err
}

// unescape undoes the \x20 of findmnt.
func unescape(text string) string {
	if plain, err := strconv.Unquote(`"` + text + `"`); err == nil {
		return plain
	}
	return text
}

func isWithin(name, folder string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(folder, "/")+"/")
}

// containing returns the mount that has the folder itself, whatever is mounted on top of it.
func (all mountPoints) containing(folder string) (top mountPoint) {
	for _, m := range all {
		if isWithin(path.Dir(folder), m.target) && len(m.target) >= len(top.target) {
			top = m
		}
	}
	return top
}

// users is all that uses a folder.
type users struct {
	services []string
	pods     []string // ids of processes
	podUIDs  []string
	podBinds []string // the kubelet's mounts of the folder's parts
	// obstacles describe what homelab does not stop.
	obstacles []string
}

var (
	serviceCgroup = regexp.MustCompile(`:/system\.slice/(?:[^/,]+\.slice/)*([^/,]+\.service)`)
	// podCgroup has a pod's uid. systemd writes its dashes as underscores.
	podCgroup = regexp.MustCompile(`[/-]pod([0-9a-f][0-9a-f_-]+)`)
	// vitalServices keep the guest running and reachable.
	vitalServices = regexp.MustCompile(`^(sshd?|qemu-guest-agent|dbus.*|systemd-.*|NetworkManager)[.@]`)
)

func (j *job) findUsers(ctx context.Context, folder string) (u users, err error) {
	all, err := j.mountPoints(ctx)
	if err != nil {
		return u, err
	}

	top := all.containing(folder)
	inner := path.Join(top.root, strings.TrimPrefix(folder, top.target))
	for _, m := range slices.Backward(all) {
		switch shows := m.device == top.device && isWithin(m.root, inner); {
		case isWithin(m.target, folder):
			u.obstacles = append(u.obstacles, "a mount at "+m.target)
		case shows && isWithin(m.target, "/var/lib/kubelet"):
			u.podBinds = append(u.podBinds, m.target)
		case shows:
			u.obstacles = append(u.obstacles, "a bind mount at "+m.target)
		}
	}
	if len(u.obstacles) > 0 {
		return u, nil // every process would see those mounts
	}

	var parents []string
	for dir := path.Dir(inner); len(dir) > len(top.root); dir = path.Dir(dir) {
		parents = append(parents, dir)
	}
	out, err := j.run(ctx, "find the users of "+folder, sh.WithArgs(usersScript, folder, top.device, inner, strings.Join(parents, "|")), nil)
	u.addProcesses(out)
	return u, err
}

// addProcesses reads the output of users.sh.
func (u *users) addProcesses(out string) {
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue // it has ended
		}
		switch service := serviceCgroup.FindStringSubmatch(f[1]); {
		case strings.Contains(f[1], "/kubepods"):
			u.pods = append(u.pods, f[0])
			if pod := podCgroup.FindStringSubmatch(f[1]); pod != nil {
				u.podUIDs = append(u.podUIDs, strings.ReplaceAll(pod[1], "_", "-"))
			}
		case service == nil || vitalServices.MatchString(service[1]):
			u.obstacles = append(u.obstacles, fmt.Sprintf("process %s (%q)", f[0], strings.Join(f[2:], " ")))
		case !slices.Contains(u.services, service[1]):
			u.services = append(u.services, service[1])
		}
	}
}

func inUseText(by []string) string {
	const shown = 5
	return "the folder is in use by " + strings.Join(by[:min(len(by), shown)], ", ") + "\nstop or unmount these first; only services and pods are stopped automatically"
}

// k3sUnitsScript prints the units of both roles.
var k3sUnitsScript = k3s.FindUnits + `echo "$server_unit.service" "$agent_unit.service"`

// stopUsers stops k3s, and the services and pods that use the folder. It adds the services to the record first.
func (j *job) stopUsers(ctx context.Context, r *record) error {
	u, err := j.findUsers(ctx, r.Folder)
	if err != nil {
		return err
	}

	units, err := j.shell.Run(ctx, k3sUnitsScript, nil)
	if err != nil {
		return err
	}
	for unit := range strings.FieldsSeq(string(units.Stdout)) {
		res, err := j.shell.Run(ctx, "systemctl is-active "+unit, nil)
		if err != nil {
			return err
		}
		if state := strings.TrimSpace(string(res.Stdout)); state == "active" || state == "activating" {
			u.services = append(u.services, unit)
		}
	}

	stopped := slices.Concat(u.services, r.Stopped)
	slices.Sort(stopped)
	r.Stopped = slices.Compact(stopped)
	if err := j.saveRecord(ctx, *r); err != nil {
		return err
	}

	j.node().SavePriorities(ctx)
	if len(r.Stopped) > 0 {
		j.req.Progress("stopping " + strings.Join(r.Stopped, ", "))
		if _, err := j.run(ctx, "stop the folder's users", "systemctl stop -- "+sh.Line(r.Stopped), nil); err != nil {
			return err
		}
	}
	if err := j.stopPods(ctx, r.Folder); err != nil {
		return err
	}
	return j.checkUnused(ctx, *r)
}

func (j *job) node() pods.Node {
	return pods.Node{Shell: j.shell, Progress: j.req.Progress, Warn: func(text string) { j.result.Warnings = append(j.result.Warnings, text) }}
}

// stopPods stops the pods that still use the folder, and removes their mounts. Pods outlive k3s, which starts them again.
func (j *job) stopPods(ctx context.Context, folder string) error {
	u, err := j.findUsers(ctx, folder)
	if err != nil {
		return err
	}

	if len(u.pods) > 0 {
		if err := j.node().StopPods(ctx, u.podUIDs); err != nil {
			return err
		}
		left, err := j.findUsers(ctx, folder)
		if err != nil {
			return err
		}
		if err := j.node().KillProcesses(ctx, left.pods); err != nil {
			return err
		}
	}

	if len(u.podBinds) > 0 {
		_, err = j.run(ctx, "unmount the volumes of pods", "umount "+sh.Line(u.podBinds), nil)
	}
	return err
}

func (j *job) checkUnused(ctx context.Context, r record) error {
	u, err := j.findUsers(ctx, r.Folder)
	for _, pid := range u.pods {
		u.obstacles = append(u.obstacles, "process "+pid)
	}
	by := slices.Concat(u.obstacles, u.services, u.podBinds)
	if err == nil && len(by) > 0 {
		return notMovedError(r, remediation.Text{Words: inUseText(by)})
	}
	return err
}

// startUsers starts the services of a record again. It does not wait for k3s, which the plan's next step does.
func (j *job) startUsers(ctx context.Context, r *record) error {
	if len(r.Stopped) == 0 {
		return nil
	}

	for _, unit := range r.Stopped {
		script := "systemctl start -- " + sh.Quote(unit)
		if strings.HasPrefix(unit, "k3s") {
			script = "systemctl start --no-block " + sh.Quote(unit)
		}
		res, err := j.shell.Run(ctx, script, nil)
		if err != nil {
			return errors.Join(err, errdefs.Errorf(errdefs.ErrUnavailable, "%s is still stopped", unit))
		}
		if res.Exit != 0 {
			j.result.Warnings = append(j.result.Warnings, fmt.Sprintf("%s did not start again; %v",
				unit, remediation.InGuest(j.name, "to see why", "systemctl status", unit)))
		}
	}

	r.Stopped = nil
	return j.saveRecord(ctx, *r)
}
