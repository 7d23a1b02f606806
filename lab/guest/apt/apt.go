package apt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/tree"
)

// System is one machine.
type System struct {
	Distribution
	FS           *tree.View
	LabDir, Name string
	// Wait takes simulated time, and ends early with ctx.
	Wait func(ctx context.Context, what string, d time.Duration)
}

// aptErrorCode is apt's exit code for every error.
const aptErrorCode = 100

const downRepository = "http://mirror.lab.example/debian/dists/stable"

// failingRepositories returns each repository that fails, with the cause.
func (s System) failingRepositories(m Mirror) (all [][2]string) {
	if m.Unauthorized {
		all = append(all, [2]string{s.Paid, "401  Unauthorized [IP: 192.0.2.1 443]"})
	}
	if m.Down {
		all = append(all, [2]string{downRepository, "Could not connect to mirror.lab.example:80 (192.0.2.2). - connect (111: Connection refused)"})
	}
	return all
}

// Update implements apt-get update. As on a real system, a repository that cannot be reached fails it only with --error-on=any.
func (s System) Update(_ context.Context, c *shell.Call) int {
	m, err := ReadMirror(s.LabDir, s.Name)
	if err != nil {
		return c.Fail("%v", err)
	}

	if slices.Contains(c.Argv, "--print-uris") {
		for _, repository := range s.failingRepositories(m) {
			c.Printf("'%s/InRelease' InRelease 0 \n", repository[0])
		}
		return 0
	}

	c.Printf("Reading package lists...\n")
	level := "W"
	code := 0
	if m.Unauthorized || (m.Down && slices.Contains(c.Argv, "--error-on=any")) {
		level = "E"
		code = aptErrorCode
	}
	for _, repository := range s.failingRepositories(m) {
		fmt.Fprintf(c.Stderr, "%s: Failed to fetch %s/InRelease  %s\n", level, repository[0], repository[1])
	}
	return code
}

// DistUpgrade implements apt-get dist-upgrade.
func (s System) DistUpgrade(ctx context.Context, c *shell.Call) int {
	m, err := ReadMirror(s.LabDir, s.Name)
	if err != nil {
		return c.Fail("%v", err)
	}
	st, err := s.readStatus()
	if err != nil {
		return c.Fail("%v", err)
	}

	changes := slices.DeleteFunc(m.offeredChanges(s.Distribution), func(ch change) bool {
		r, known := st[ch.name]
		return known && r.version == ch.to
	})
	toFetch := xslices.Without(changes, func(ch change) bool {
		_, err := s.FS.Stat(ch.archivePath())
		return ch.to == "" || err == nil
	})

	option := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(c.Argv, name) })
	}
	c.Printf("Reading package lists...\nCalculating upgrade...\n")
	switch removes := slices.ContainsFunc(changes, func(ch change) bool { return ch.to == "" }); {
	case removes && option("--no-remove"):
		fmt.Fprintln(c.Stderr, "E: Packages need to be removed but remove is disabled.")
		return aptErrorCode
	case option("-s", "--simulate"):
		for _, ch := range changes {
			c.Printf("%s\n", ch)
		}
		return 0
	case option("--print-uris"):
		c.Printf("Need to get %d kB of archives.\nAfter this operation, %d kB of additional disk space will be used.\n", 500*len(toFetch), 20*len(changes))
		return 0
	}

	return s.WithLock(c, func() int {
		if code := s.download(ctx, c, m, toFetch); code != 0 || option("-d", "--download-only") {
			return code
		}
		return s.install(ctx, c, m, st, changes)
	})
}

// String returns the change's line in a simulation.
func (ch change) String() string {
	switch {
	case ch.to == "":
		return fmt.Sprintf("Remv %s [%s]", ch.name, ch.from)
	case ch.from == "":
		return fmt.Sprintf("Inst %s (%s lab [amd64])", ch.name, ch.to)
	}
	return fmt.Sprintf("Inst %s [%s] (%s lab [amd64])", ch.name, ch.from, ch.to)
}

func (ch change) archivePath() string {
	return "/var/cache/apt/archives/" + ch.name + "_" + ch.to + "_amd64.deb"
}

func (s System) download(ctx context.Context, c *shell.Call, m Mirror, changes []change) int {
	if len(changes) == 0 {
		return 0
	}
	if failing := s.failingRepositories(m); len(failing) > 0 {
		fmt.Fprintf(c.Stderr, "E: Failed to fetch %s/%s.deb  %s\n", failing[0][0], changes[0].name, failing[0][1])
		return aptErrorCode
	}

	s.Wait(ctx, "download", m.Download)
	if ctx.Err() != nil {
		return shell.SignalExitCode(ctx)
	}

	for i, ch := range changes {
		c.Printf("Get:%d http://archive.lab.example stable/main amd64 %s amd64 %s [500 kB]\n", i+1, ch.name, ch.to)
		if err := s.FS.Put(ch.archivePath(), nil, 0o644); err != nil {
			return c.Fail("%v", err)
		}
	}
	return 0
}

// install unpacks at once, and then takes its time. So an interruption leaves packages that are not set up.
func (s System) install(ctx context.Context, c *shell.Call, m Mirror, st status, changes []change) int {
	for _, ch := range changes {
		st[ch.name] = (record{unpacked, ch.to})
		if ch.to == "" {
			st[ch.name] = record{state: removed}
		}
		if ch.kernel == "" {
			continue
		}
		if err := s.FS.Put("/boot/vmlinuz-"+ch.kernel, nil, 0o644); err != nil {
			return c.Fail("%v", err)
		}
	}

	if len(changes) > 0 {
		if err := errors.Join(s.writeStatus(st), s.FS.Put(journalFile, nil, 0o644)); err != nil {
			return c.Fail("%v", err)
		}
		s.Wait(ctx, "install", m.Install)
		if ctx.Err() != nil {
			return shell.SignalExitCode(ctx)
		}
	}

	if s.Configure(ctx, c) != 0 {
		fmt.Fprintln(c.Stderr, "E: Sub-process /usr/bin/dpkg returned an error code (1)")
		return aptErrorCode
	}
	return 0
}

// Policy implements apt-cache policy. It knows only the package that marks the release.
func (s System) Policy(_ context.Context, c *shell.Call) int {
	m, err := ReadMirror(s.LabDir, s.Name)
	switch {
	case !slices.Contains(c.Argv, "policy") || !slices.Contains(c.Argv, s.Release):
		return c.Refuse("anything but policy " + s.Release)
	case err != nil:
		return c.Fail("%v", err)
	}
	c.Printf("%s:\n  Installed: %s\n  Candidate: %[2]s\n  Version table:\n *** %[2]s 500\n", s.Release, s.ReleaseVersion)
	if !m.Missing {
		c.Printf("        500 http://archive.lab.example stable/main amd64 Packages\n")
	}
	c.Printf("        100 /var/lib/dpkg/status\n")
	return 0
}

// Tools are apt-get, apt-cache, dpkg and dpkg-query for a machine that installs nothing else.
func (s System) Tools() map[string]shell.Tool {
	only := func(tools map[string]shell.Tool) shell.Tool {
		return func(ctx context.Context, c *shell.Call) int {
			for _, word := range c.Argv[1:] {
				if tool := tools[word]; tool != nil {
					return tool(ctx, c)
				}
			}
			return c.Refuse("these arguments")
		}
	}

	return map[string]shell.Tool{
		"apt-get":    only(map[string]shell.Tool{"update": s.Update, "dist-upgrade": s.DistUpgrade, "autoremove": s.Autoremove, "purge": s.Purge}),
		"apt-cache":  s.Policy,
		"dpkg":       only(map[string]shell.Tool{"--configure": s.Configure}),
		"dpkg-query": only(map[string]shell.Tool{"-f": s.ListStates}),
	}
}
