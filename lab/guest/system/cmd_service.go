package system

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/guest/shell"
)

// addCommands adds the tools that need the OS.
func (o *OS) addCommands() {
	o.Shell.Add(map[string]shell.Tool{
		"systemctl": o.systemctl, "journalctl": o.journalctl, "hostname": o.cmdHostname, "hostnamectl": o.hostnamectl,
		"uname": uname, "uptime": o.cmdUptime, "nproc": o.nproc, "free": o.free, "df": o.df,
		"reboot": o.powerTool(Reboot), "poweroff": o.powerTool(PowerOff), "halt": o.powerTool(PowerOff), "shutdown": o.cmdShutdown,
		"ip": o.ip, "ss": o.ss, "curl": o.curl, "sudo": o.sudo, "apt-get": o.apt, "apt": o.apt, "dpkg": o.dpkg,
		"dpkg-query": o.dpkg, "modprobe": o.modprobe, "lsmod": o.lsmod, "sysctl": o.sysctl, "swapoff": swapoff,
		"cloud-init": o.cloudInitCommand, "sshd": o.sshd, "qemu-ga": o.qemuGA, "useradd": o.useradd,
		"getent": o.getent, "pgrep": o.pgrep, "pkill": o.pkill, "systemd-run": o.systemdRun, "apt-cache": o.aptCache, "dkms": o.dkms,
	})
	o.Shell.Add(o.diskTools())
	o.Shell.Add(o.netfilterTools())
	o.Shell.Add(map[string]shell.Tool{"systemd-inhibit": o.systemdInhibit})
}

// systemctl's exit codes, as its manual has them.
const (
	codeInactive = 3
	codeNoUnit   = 4
	codeNotFound = 5
)

func (o *OS) systemctl(ctx context.Context, c *shell.Call) int {
	var args []string
	nowFlag := false
	quiet := false
	value := false
	noBlock := false
	var props []string

	for i := 1; i < len(c.Argv); i++ {
		a := c.Argv[i]
		switch {
		case a == "--now":
			nowFlag = true
		case a == "-q" || a == "--quiet":
			quiet = true
		case a == "--value":
			value = true
		case a == "--no-block":
			noBlock = true
		case a == "-p" && i+1 < len(c.Argv):
			i++
			props = append(props, strings.Split(c.Argv[i], ",")...)
		case strings.HasPrefix(a, "--property="):
			props = append(props, strings.Split(a[len("--property="):], ",")...)
		case a == "--no-pager", a == "--no-ask-password", a == "--full", a == "-l", a == "--system", a == "-f", a == "--force", a == "--no-legend", a == "--plain", a == "--all", a == "-a", a == "--wait":
		case strings.HasPrefix(a, "-p") && len(a) > 2:
			props = append(props, strings.Split(a[2:], ",")...)
		case strings.HasPrefix(a, "-n"), strings.HasPrefix(a, "--lines="), strings.HasPrefix(a, "--type="), strings.HasPrefix(a, "--signal="):
		case a == "--":
		case a == "-s" && i+1 < len(c.Argv):
			i++
		case strings.HasPrefix(a, "-"):
			return c.Refuse("option " + a)
		default:
			args = append(args, a)
		}
	}

	if len(args) == 0 {
		return c.Refuse("listing units")
	}
	verb, names := args[0], args[1:]
	root := c.User.UID == 0
	switch verb {
	case "start", "stop", "restart", "try-restart", "reload-or-restart", "enable", "disable", "daemon-reload", "reset-failed", "reboot", "poweroff", "kill":
		if !root {
			fmt.Fprintln(c.Stderr, "Failed to "+verb+": Interactive authentication required.")
			return 1
		}
	}

	switch verb {
	case "daemon-reload", "daemon-reexec":
		return 0
	case "reboot":
		o.Shutdown(Reboot)
		return 0
	case "poweroff", "halt":
		o.Shutdown(PowerOff)
		return 0
	case "is-system-running":
		return o.systemRunning(c, quiet)
	}

	if len(names) == 0 {
		fmt.Fprintln(c.Stderr, "Too few arguments.")
		return 1
	}
	code := 0
	if verb == "is-active" {
		code = codeInactive
	}
	for _, n := range names {
		name := unitName(n)
		_, err := findUnit(o.FS(), name)
		missing := err != nil
		switch verb {
		case "start", "restart", "try-restart", "reload-or-restart", "stop":
			if missing && (verb != "stop" || o.units.status(name).run == nil) {
				fmt.Fprintf(c.Stderr, "Failed to %s %s: Unit %s not found.\n", verb, name, name)
				code = codeNotFound
				continue
			}
			if k := o.runJob(ctx, c, verb, name, noBlock); k != 0 {
				code = k
			}
		case "enable", "disable":
			if missing {
				fmt.Fprintf(c.Stderr, "Failed to %s unit: Unit file %s does not exist.\n", verb, name)
				code = 1
				continue
			}
			if k := o.enableUnit(ctx, c, verb, name, quiet, nowFlag); k != 0 {
				code = k
			}
		case "is-active":
			st := o.units.status(name)
			if !quiet {
				c.Printf("%s\n", st.state)
			}
			if st.state == "active" {
				code = 0
			}
		case "kill":
			if err := o.units.kill(name); err != nil {
				fmt.Fprintf(c.Stderr, "Failed to kill unit %s: %v\n", name, err)
				code = 1
			}
		case "is-failed":
			st := o.units.status(name)
			if !quiet {
				c.Printf("%s\n", st.state)
			}
			if st.state != "failed" {
				code = 1
			}
		case "is-enabled":
			switch e := o.units.enabledState(name); e {
			case "":
				fmt.Fprintf(c.Stderr, "Failed to get unit file state for %s: No such file or directory\n", name)
				code = codeNoUnit
			default:
				if !quiet {
					c.Printf("%s\n", e)
				}
				if e == "disabled" {
					code = 1
				}
			}
		case "status":
			if k := o.unitStatus(c, name, missing); k != 0 {
				code = k
			}
		case "show":
			o.unitShow(c, name, missing, props, value)
		case "cat":
			if missing {
				fmt.Fprintf(c.Stderr, "No files found for %s.\n", name)
				code = 1
				continue
			}
			at, _ := findUnit(o.FS(), name)
			b, err := withDropIns(o.FS(), at, name)
			if err != nil {
				return c.Fail("%v", err)
			}
			c.Printf("# %s\n%s", at, b)
		case "reset-failed":
			o.units.mu.Lock()
			if u := o.units.getLocked(name); u.state == "failed" {
				u.state = "inactive"
				u.sub = "dead"
				u.result = "success"
			}
			o.units.mu.Unlock()
		default:
			return c.Refuse("verb " + verb)
		}
	}
	return code
}

func (o *OS) systemRunning(c *shell.Call, quiet bool) int {
	state := "running"
	code := 0
	o.mu.Lock()
	if o.ci.Ended.IsZero() {
		state = "starting"
		code = 1
	}
	o.mu.Unlock()

	o.units.mu.Lock()
	for _, u := range o.units.all {
		if u.state == "failed" {
			state = "degraded"
			code = 1
		}
	}
	o.units.mu.Unlock()

	if !quiet {
		c.Printf("%s\n", state)
	}
	return code
}

// runJob runs one start, stop or restart and tells its outcome as systemctl does.
func (o *OS) runJob(ctx context.Context, c *shell.Call, verb, name string, noBlock bool) int {
	run := func(ctx context.Context) error {
		if verb == "try-restart" && o.units.status(name).state != "active" {
			return nil
		}
		if verb != "start" {
			if err := o.units.stop(ctx, name); err != nil {
				return err
			}
		}
		if verb == "stop" {
			return nil
		}
		return o.units.start(ctx, name)
	}

	if noBlock {
		go func() { _ = run(context.WithoutCancel(ctx)) }() // the journal tells
		return 0
	}

	err := run(ctx)
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errJobFailed):
		fmt.Fprintf(c.Stderr, "Job for %s failed because the control process exited with error code.\nSee \"systemctl status %s\" and \"journalctl -xeu %s\" for details.\n", name, name, name)
		return 1
	case ctx.Err() != nil:
		return shell.SignalExitCode(ctx)
	}
	fmt.Fprintf(c.Stderr, "Failed to %s %s: %v\n", verb, name, err)
	return 1
}

func (o *OS) enableUnit(ctx context.Context, c *shell.Call, verb, name string, quiet, start bool) int {
	if verb == "disable" {
		was := o.units.enabledState(name)
		if err := o.units.disable(name); err != nil {
			return c.Fail("%v", err)
		}
		if !quiet && was == "enabled" {
			fmt.Fprintf(c.Stderr, "Removed \"%s/%s\".\n", wantsDir, name)
		}
		if start {
			return o.runJob(ctx, c, "stop", name, false)
		}
		return 0
	}

	link, err := o.units.enable(name)
	if err != nil {
		return c.Fail("%v", err)
	}
	if link != "" && !quiet {
		at, _ := findUnit(o.FS(), name)
		fmt.Fprintf(c.Stderr, "Created symlink %s → %s.\n", link, at)
	}
	if o.units.enabledState(name) == "static" && !quiet {
		fmt.Fprintln(c.Stderr, "The unit files have no installation config (WantedBy=, RequiredBy=, UpheldBy=,\nAlso=, or Alias= settings in the [Install] section, and DefaultInstance= for\ntemplate units). This means they are not meant to be enabled or disabled using systemctl.")
	}

	if start {
		return o.runJob(ctx, c, "start", name, false)
	}
	return 0
}

func (o *OS) unitStatus(c *shell.Call, name string, missing bool) int {
	st := o.units.status(name)
	if missing && st.run == nil {
		fmt.Fprintf(c.Stderr, "Unit %s could not be found.\n", name)
		return codeNoUnit
	}

	desc := ""
	at := ""
	if f, err := readUnit(o.FS(), name); err == nil {
		desc = " - " + f.description
		at = f.path
	}
	why := ""
	if st.result != "success" {
		why = fmt.Sprintf(" (Result: %s)", st.result)
	}

	c.Printf("● %s%s\n     Loaded: loaded (%s; %s; preset: enabled)\n     Active: %s (%s)%s since %s\n", name, desc, at, o.units.enabledState(name),
		st.state, st.sub, why, st.since.UTC().Format("Mon 2006-01-02 15:04:05 UTC"))
	if st.pid != 0 {
		c.Printf("   Main PID: %d\n", st.pid)
	}

	es, err := o.journal.read(func(e entry) bool { return e.Unit == name })
	if err == nil {
		c.Printf("\n")
		for _, e := range es[max(0, len(es)-10):] {
			c.Printf("%s\n", o.journalLine(e, "short", o.Hostname()))
		}
	}
	if st.state != "active" {
		return codeInactive
	}
	return 0
}

func (o *OS) unitShow(c *shell.Call, name string, missing bool, props []string, value bool) {
	st := o.units.status(name)
	load := "loaded"
	if missing {
		load = "not-found"
	}
	all := [][2]string{
		{"Id", name}, {"LoadState", load}, {"ActiveState", st.state}, {"SubState", st.sub}, {"Result", st.result},
		{"ExecMainStatus", strconv.Itoa(st.exit)}, {"MainPID", strconv.Itoa(st.pid)}, {"NRestarts", strconv.Itoa(st.restarts)},
		{"UnitFileState", o.units.enabledState(name)},
		{"StateChangeTimestamp", timestamp(st.since)}, {"ExecMainStartTimestamp", timestamp(st.started)}, {"ActiveEnterTimestamp", timestamp(st.activeAt)},
	}
	if u, err := readUnit(o.FS(), name); err == nil {
		all = append(all, [2]string{"KillMode", u.killMode})
	}

	for _, kv := range all {
		if len(props) > 0 && !slices.Contains(props, kv[0]) {
			continue
		}
		if value {
			c.Printf("%s\n", kv[1])
		} else {
			c.Printf("%s=%s\n", kv[0], kv[1])
		}
	}
}

// timestamp returns a time as systemctl shows it; empty for never.
func timestamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("Mon 2006-01-02 15:04:05 UTC")
}

// pgrep implements "pgrep NAME" for the programs of services. It prints their pids, and returns 1 if none runs.
func (o *OS) pgrep(_ context.Context, c *shell.Call) int {
	args := xslices.Without(c.Argv[1:], func(a string) bool { return strings.HasPrefix(a, "-") })
	if len(args) != 1 {
		return c.Refuse("these arguments")
	}

	o.units.mu.Lock()
	defer o.units.mu.Unlock()
	code := 1
	for _, u := range o.units.all {
		f, err := readUnit(o.FS(), u.name)
		if err != nil || u.pid == 0 || len(f.start) == 0 || !strings.Contains(path.Base(f.start[0]), args[0]) {
			continue
		}
		c.Printf("%d\n", u.pid)
		code = 0
	}
	return code
}
