package report

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/homeiac/homelab/cli/show"
)

// signature begins every report. A later report replaces only a file that begins with it.
const signature = "<!-- a report of hlctl -->\n"

const preface = `This report contains versions, storage and network types, and the names of Specs, hosts, storages, bridges and guests.
Messages are cut to their first line, and keep only homelab's own words, these names and short numbers. ` + omitted + ` stands for the rest.`

// renderMarkdown renders a report.
func renderMarkdown(c content) string {
	p := &page{}
	fmt.Fprintf(p, "%s# homelab report\n\nWritten at %s.\n%s\n", signature, formatTime(c.at), preface)
	p.startTable("Versions", "program", "version")
	p.writeRow("hlctl", c.hlctl+" on "+c.platform)
	p.writeRow("controller", cmp.Or(c.controller, "unknown"))

	if len(c.rows) > 0 {
		p.startTable("Self-test", "test", "result", "took", "remark")
	}
	for _, r := range c.rows {
		p.writeRow(r.name, r.state, r.took, r.text)
	}

	if c.noFleet != "" {
		p.writeSection("Fleet status unavailable", string(c.noFleet))
	} else {
		p.writeProblems(c.problems)
	}
	if c.controller != "" {
		p.writeFailedRun(c.run, c.noRun)
	}
	p.writeInventory(c)
	return p.String()
}

// page builds Markdown. Its methods pass each value through escapeMarkdown.
type page struct{ strings.Builder }

func (p *page) writeProblems(list []finding) {
	if len(list) == 0 {
		p.writeSection("Problems", "None")
		return
	}
	p.startTable("Problems", "kind", "severity", "since", "message")
	for _, f := range list {
		p.writeRow(f.kind, f.severity, f.since, f.text)
	}
}

func (p *page) writeFailedRun(r *failedRun, incomplete filtered) {
	const title = "The last failed run"
	if r == nil {
		p.writeSection(title, cmp.Or(string(incomplete), fmt.Sprintf("None among the latest %d", searchedRuns)))
		return
	}
	p.startTable(title, "run", "command", "state", "started", "took", "steps done", "failed", "skipped", "refused")
	p.writeRow(r.number, r.what, r.state, r.started, r.took, r.done, r.failed, r.skipped, r.refused)
	p.writeHeader("event", "guest", "took", "message")
	for _, e := range r.events {
		p.writeRow(e.kind, e.guest, e.took, e.text)
	}
	if incomplete != "" {
		fmt.Fprintf(p, "\n%s.\n", escapeMarkdown(string(incomplete)))
	}
}

func (p *page) writeInventory(c content) {
	if len(c.hosts) == 0 {
		return
	}

	p.startTable("Hosts", "host", "state", "agent", "Proxmox VE", "architecture", "hosts in PVE cluster")
	for _, h := range c.hosts {
		p.writeRow(h.name, h.state, h.agent, h.proxmox, h.arch, h.clusterNodes)
	}

	p.startTable("Storages", "host", "storage", "type", "provisioning", "shared", "active")
	for _, s := range c.storages {
		p.writeRow(s.host, s.name, s.kind, s.provisioning, s.shared, s.active)
	}

	p.startTable("Bridges", "host", "bridge", "type", "VLAN-aware", "MTU")
	for _, b := range c.bridges {
		p.writeRow(b.host, b.name, b.kind, b.vlanAware, b.mtu)
	}

	if len(c.guests) > 0 {
		p.startTable("Guests", "guest", "host", "role", "k3s", "health", "system disk on", "etcd's fsync", "networks")
	}
	for _, g := range c.guests {
		p.writeRow(g.name, g.host, g.role, g.k3s, g.health, g.storage, g.fsync, strings.Join(g.networks, ", "))
	}
}

func (p *page) writeSection(title, sentence string) {
	fmt.Fprintf(p, "\n## %s\n\n%s.\n", title, escapeMarkdown(sentence))
}

func (p *page) startTable(title string, columns ...string) {
	fmt.Fprintf(p, "\n## %s\n", title)
	p.writeHeader(columns...)
}

func (p *page) writeHeader(columns ...string) {
	fmt.Fprintf(p, "\n| %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
}

func (p *page) writeRow(values ...any) {
	for _, v := range values {
		fmt.Fprintf(p, "| %s ", escapeMarkdown(cellText(v)))
	}
	p.WriteString("|\n")
}

// cellText formats a value. A time or a duration that is zero is unknown, and so empty.
func cellText(value any) string {
	switch v := value.(type) {
	case time.Time:
		return formatTime(v)
	case time.Duration:
		if v == 0 {
			return ""
		}
		return show.ShortDuration(v)
	case bool:
		if v {
			return "yes"
		}
		return "no"
	}
	return fmt.Sprint(value)
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// markupPattern matches what Markdown, HTML or GitHub may give a meaning inside a line: any but a few characters, and bare links.
var markupPattern = regexp.MustCompile(`(?i)[^a-z0-9 .,:;'()/+%…-]|://|www\.`)

// escapeMarkdown returns Markdown that shows a text as it is, in one line. It uses a code span, because GitHub finds links and
// mentions also behind backslashes. The two characters that could end the span or its cell are replaced.
func escapeMarkdown(text string) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
	if !markupPattern.MatchString(text) {
		return text
	}
	return "`" + strings.NewReplacer("`", "'", "|", "¦").Replace(text) + "`"
}
