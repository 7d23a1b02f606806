//go:build kubernetes

package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

// result is a command that has ended.
type result struct {
	args           []string
	stdout, stderr string
	exit           int
	took           time.Duration
}

func (r result) String() string {
	return fmt.Sprintf("$ %s\n%s%s(exit %d after %.0f s)", strings.Join(r.args, " "), r.stdout, r.stderr, r.exit, r.took.Seconds())
}

// try runs a command inside the site. It also works while a test cleans up.
func (c *cluster) try(args ...string) result {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.t.Context()), 20*time.Minute)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := inSite(ctx, args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	began := time.Now()
	if err := cmd.Run(); cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return result{args, stdout.String(), stderr.String(), cmd.ProcessState.ExitCode(), time.Since(began)}
}

// must runs a command that must succeed, and returns its output.
func (c *cluster) must(args ...string) string {
	c.t.Helper()
	r := c.try(args...)
	if r.exit != 0 {
		c.t.Fatalf("want exit code 0:\n%s", r)
	}
	return strings.TrimSpace(r.stdout)
}

// script runs a script of testdata.
func (c *cluster) script(name string, args ...string) {
	c.t.Helper()
	c.must(append([]string{"sh", "-eu", "/run/site/shared/scripts/" + name}, args...)...)
}

// kubectl runs kubectl with the words of line, against one of the servers.
func (c *cluster) kubectl(line string) string {
	c.t.Helper()
	return c.must(strings.Fields("kubectl " + line)...)
}

// inGuest runs a script as root in a guest.
func (c *cluster) inGuest(guest, script string) result {
	c.t.Helper()
	return c.try("hlctl", "exec", guest, "--", "sudo", "sh", "-c", script)
}

// mustInGuest runs such a script, which must succeed, and returns its output.
func (c *cluster) mustInGuest(guest, script string) string {
	c.t.Helper()
	r := c.inGuest(guest, script)
	if r.exit != 0 {
		c.t.Fatalf("want exit code 0:\n%s", r)
	}
	return r.stdout
}

// hlctl runs hlctl with the words of line, and logs its output. It must exit with that code, and print each of says.
func (c *cluster) hlctl(exit int, line string, says ...string) result {
	c.t.Helper()
	r := c.try(strings.Fields("hlctl " + line)...)
	c.t.Logf("until %s:\n%s", time.Now().UTC().Format(time.TimeOnly), r)
	if r.exit != exit {
		c.t.Fatalf("hlctl %s exits with %d; want %d", line, r.exit, exit)
	}
	unwrapped := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	for _, part := range says {
		if !strings.Contains(unwrapped, part) {
			c.t.Errorf("hlctl %s does not say %q", line, part)
		}
	}
	return r
}

// summary is the last line of a run with -o json.
type summary struct {
	Done, Unchanged, MutatingCalls int
	Overrides                      []override
}

type override struct {
	Guest         string
	Pods, Budgets []string
}

func (c *cluster) summaryOf(r result) summary {
	c.t.Helper()
	lines := strings.Split(strings.TrimSpace(r.stdout), "\n")
	var last struct{ Summary *summary }
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil || last.Summary == nil {
		c.t.Fatalf("the last line is no summary: %v", err)
	}
	return *last.Summary
}

// await repeats check until it succeeds.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	if err := poll(3*time.Minute, check); err != nil {
		c.t.Fatalf("waiting for %s: %v", what, err)
	}
}

// writeFile writes a file of the site.
func (c *cluster) writeFile(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(theSite.path(name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}
