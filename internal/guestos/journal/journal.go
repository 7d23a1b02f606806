// Package journal reads the systemd journal of a guest, for hlctl and the dashboard. It runs journalctl through the
// controller's Exec call, so only admins can use it, and the audit log records each use.
package journal

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// K3sUnits are the systemd units of k3s, on servers and on workers. Other tools use names such as k3s-node.
var K3sUnits = []string{"k3s", "k3s-*"}

// Query selects lines of a journal.
type Query struct {
	// Units are systemd units. Without any, the query selects the whole journal.
	Units []string
	// Lines is how many of the latest lines are read, unless Since is set.
	Lines int
	Since time.Time
	// Follow keeps reading new lines until the context ends.
	Follow bool
}

func (q Query) argv() []string {
	argv := []string{"journalctl", "--quiet", "--no-pager", "--no-hostname", "--output=short-iso-precise"}
	for _, u := range q.Units {
		argv = append(argv, "--unit="+u)
	}
	if q.Follow {
		argv = append(argv, "--follow")
	}
	if q.Since.IsZero() {
		return append(argv, fmt.Sprintf("--lines=%d", q.Lines))
	}
	if q.Follow {
		argv = append(argv, "--no-tail")
	}
	return append(argv, fmt.Sprintf("--since=@%d", q.Since.Unix()))
}

// Line is one line of a guest's journal.
type Line struct {
	Guest string
	At    time.Time
	// Text begins with the program's name, and has no control characters except tabs.
	Text string
	// Continues is set for the further lines of a message.
	Continues bool
}

// timeLayouts are the time formats of --output=short-iso-precise: before systemd 255, and since then.
var timeLayouts = []string{"2006-01-02T15:04:05.000000-0700", "2006-01-02T15:04:05.000000-07:00"}

// parseLine parses a line. Only the first line of a message has a time, so the further lines get last.
func parseLine(guest, text string, last time.Time) Line {
	first, rest, _ := strings.Cut(text, " ")
	for _, stamp := range timeLayouts {
		if at, err := time.Parse(stamp, first); err == nil {
			return Line{guest, at, replaceControls(rest), false}
		}
	}
	return Line{guest, last, replaceControls(text), true}
}

// replaceControls replaces the control characters that a terminal would obey.
func replaceControls(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\t' && unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// Read runs a query in one guest, and calls each for every line.
func Read(ctx context.Context, c controllerv1.ControllerServiceClient, guest string, q Query, each func(Line)) error {
	stream, err := c.Exec(ctx, &controllerv1.ExecRequest{Guest: guest, Argv: q.argv()})
	if err != nil {
		return err
	}

	var rest, stderr string
	var last time.Time
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}

		switch part := resp.GetPart().(type) {
		case *controllerv1.ExecResponse_Stdout:
			rest += string(part.Stdout)
			for {
				text, after, whole := strings.Cut(rest, "\n")
				if !whole {
					break
				}
				rest = after
				l := parseLine(guest, text, last)
				last = l.At
				each(l)
			}
		case *controllerv1.ExecResponse_Stderr:
			stderr += string(part.Stderr)
		case *controllerv1.ExecResponse_Exit:
			if part.Exit == 0 {
				return nil
			}
			stderr = strings.TrimPrefix(strings.TrimSpace(stderr), "journalctl: ")
			said, _, _ := strings.Cut(stderr, "\n")
			return fmt.Errorf("journalctl in %s: %s", guest, cmp.Or(replaceControls(said), fmt.Sprintf("exit code %d", part.Exit)))
		}
	}
}
