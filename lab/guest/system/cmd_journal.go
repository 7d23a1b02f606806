package system

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// stamps are the times of journalctl's short formats.
var stamps = map[string]string{
	"short": "Jan 02 15:04:05", "short-iso": "2006-01-02T15:04:05-0700", "short-iso-precise": "2006-01-02T15:04:05.000000-0700",
}

// journalLine returns journalctl's line; host is left out with --no-hostname.
func (o *OS) journalLine(e entry, format, host string) string {
	switch format {
	case "cat":
		return e.Text
	case "json":
		b, err := json.Marshal(map[string]string{
			"__REALTIME_TIMESTAMP": strconv.FormatInt(e.Time.UnixMicro(), 10), "_SYSTEMD_UNIT": e.Unit,
			"SYSLOG_IDENTIFIER": e.Ident, "_PID": strconv.Itoa(e.PID), "MESSAGE": e.Text, "_BOOT_ID": e.Boot,
		})
		if err != nil {
			return "{}"
		}
		return string(b)
	}

	line := e.Time.Format(stamps[format]) + " "
	if host != "" {
		line += host + " "
	}
	line += e.Ident
	if e.PID != 0 {
		line += fmt.Sprintf("[%d]", e.PID)
	}
	return line + ": " + e.Text
}

func (o *OS) journalctl(ctx context.Context, c *shell.Call) int {
	if c.User.UID != 0 {
		fmt.Fprintln(c.Stderr, "No journal files were opened due to insufficient permissions.")
		return 1
	}

	var units []string
	lines := -1
	format := "short"
	host := o.Hostname()
	thisBoot := false
	ofKernel := false
	quiet := false
	reverse := false
	follow := false
	noTail := false
	var since time.Time

	for i := 1; i < len(c.Argv); i++ {
		a := c.Argv[i]
		val := func() string {
			i++
			if i < len(c.Argv) {
				return c.Argv[i]
			}
			return ""
		}

		switch {
		case a == "-u" || a == "--unit":
			units = append(units, unitName(val()))
		case a == "-xeu" || a == "-eu" || a == "-xu":
			units = append(units, unitName(val()))
		case strings.HasPrefix(a, "--unit="):
			units = append(units, unitName(a[7:]))
		case a == "-n" || a == "--lines":
			lines = parseLineCount(val())
		case strings.HasPrefix(a, "--lines="):
			lines = parseLineCount(a[8:])
		case strings.HasPrefix(a, "-n"):
			lines = parseLineCount(a[2:])
		case a == "-o" || a == "--output":
			format = val()
		case strings.HasPrefix(a, "-o"):
			format = a[2:]
		case strings.HasPrefix(a, "--output="):
			format = a[9:]
		case a == "-b" || a == "--boot" || a == "-b0":
			thisBoot = true
		case a == "-k":
			ofKernel = true
			thisBoot = true
		case a == "-q" || a == "--quiet":
			quiet = true
		case a == "-r" || a == "--reverse":
			reverse = true
		case a == "-f" || a == "--follow":
			follow = true
		case a == "--no-tail":
			noTail = true
		case a == "--no-hostname":
			host = ""
		case a == "--no-pager", a == "-e", a == "-x", a == "-l", a == "--full":
		case a == "--since" || a == "-S" || strings.HasPrefix(a, "--since="):
			v := strings.TrimPrefix(a, "--since=")
			if v == a {
				v = val()
			}
			t, ok := sinceTime(v)
			if !ok {
				return c.Refuse("time " + v)
			}
			since = t
		default:
			return c.Refuse("argument " + a)
		}
	}
	if stamps[format] == "" && format != "cat" && format != "json" {
		return c.Refuse("output " + format)
	}

	keep := func(e entry) bool {
		ofUnit := len(units) == 0 || slices.ContainsFunc(units, func(pattern string) bool {
			matches, _ := path.Match(pattern, e.Unit)
			return matches
		})
		ofBoot := !thisBoot || e.Boot == o.journal.boot
		ofSource := !ofKernel || e.Ident == "kernel"
		return ofUnit && ofBoot && ofSource && !e.Time.Before(since)
	}
	es, added, end, err := o.journal.follow(keep)
	if err != nil {
		return c.Fail("%v", err)
	}
	defer end()

	switch {
	case noTail:
		lines = -1
	case follow && lines < 0:
		lines = 10
	}
	if lines >= 0 {
		es = es[max(0, len(es)-lines):]
	}
	if reverse {
		slices.Reverse(es)
	}

	if len(es) == 0 && !quiet && !follow && format != "json" {
		c.Printf("-- No entries --\n")
	}
	for _, e := range es {
		c.Printf("%s\n", o.journalLine(e, format, host))
	}

	for follow {
		select {
		case <-ctx.Done():
			return shell.SignalExitCode(ctx)
		case e := <-added:
			// A reader that has gone ends it. The real one sees that at once, this one with the next entry.
			if _, err := fmt.Fprintln(c.Stdout, o.journalLine(e, format, host)); err != nil {
				return 1
			}
		}
	}
	return 0
}

// parseLineCount parses a count of lines; -1 stands for all.
func parseLineCount(s string) int {
	n, err := strconv.Atoi(s)
	switch {
	case s == "all":
		return -1
	case err != nil:
		return 10
	}
	return n
}

// sinceTime reads "@EPOCH", "-5min", "5 min ago" in its commonest forms and
// absolute times.
func sinceTime(s string) (time.Time, bool) {
	if n, ok := strings.CutPrefix(s, "@"); ok {
		f, err := strconv.ParseFloat(n, 64)
		return time.Unix(0, int64(f*1e9)), err == nil
	}
	for _, f := range []string{"2006-01-02 15:04:05", time.RFC3339, "2006-01-02"} {
		if t, err := time.Parse(f, strings.TrimSuffix(s, " UTC")); err == nil {
			return t, true
		}
	}
	d := strings.NewReplacer("ago", "", "-", "", " ", "", "seconds", "s", "sec", "s", "minutes", "m", "min", "m", "hours", "h", "hour", "h").Replace(s)
	if p, err := time.ParseDuration(d); err == nil {
		return time.Now().Add(-p), true
	}
	return time.Time{}, false
}
