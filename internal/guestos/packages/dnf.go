package packages

import (
	"regexp"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var (
	// A heading of the table, and its rows.
	dnfGroup = regexp.MustCompile(`(?m)^(Installing|Upgrading|Reinstalling|Downgrading|Removing)[ a-z/]*:\n((?: .*\n)+)`)
	// Name, architecture and version. dnf breaks the line after a long name.
	dnfRow = regexp.MustCompile(`(?m)^ (\S+)\s+(\S+)\s+(\S+)`)
	// dnf 4 prints NAME.ARCH, and dnf 5 the name alone.
	dnfReplaced = regexp.MustCompile(`(?m)^ +replacing\s+(\S+?)(?:\.(?:noarch|x86_64|aarch64|i686))?\s`)
	dnfKernel   = regexp.MustCompile(`^kernel(-[a-z0-9]+)?-core$`)
)

// readDnf reads the table that dnf prints before it asks. It exits with 1 after the answer no, as after an error.
func readDnf(o output) (t transaction, known *homelabv1.Fact) {
	text := o.text("dnf")
	switch {
	case strings.Contains(text, "Cache-only enabled but no cache"):
		return t, fact.Unknown("dnf has no package lists yet")
	case o["dnf"].Exit != 0 && !strings.Contains(text, "Operation aborted"):
		return t, fact.No("dnf cannot plan the update: " + firstError(text))
	}

	release, version, _ := strings.Cut(oneLine(o.value("release")), " ")
	for _, group := range dnfGroup.FindAllStringSubmatch(text, -1) {
		for _, row := range dnfRow.FindAllStringSubmatch(group[2], -1) {
			u := update{name: row[1], to: row[3]}
			switch {
			case group[1] == "Removing":
				t.removals = append(t.removals, u.name)
				continue
			case u.name == release:
				u.from = version
				u.marksRelease = true
			case dnfKernel.MatchString(u.name):
				u.kernel = strings.TrimPrefix(u.to, "0:") + "." + row[2]
			}
			t.installs = append(t.installs, u)
		}

		for _, m := range dnfReplaced.FindAllStringSubmatch(group[2], -1) {
			t.removals = append(t.removals, m[1])
		}
	}
	return t, fact.Yes("")
}

// dnf 4 prints "A is a duplicate with B", and dnf 5 has a line for each.
var dnfDuplicate = regexp.MustCompile(`(\S+)\s+(?:is a )?duplicate with`)

// describeInterruptedDnf describes the packages that are installed in two versions, or returns "". The next run of dnf would leave them.
func describeInterruptedDnf(o output) string {
	m := dnfDuplicate.FindStringSubmatch(o.text("duplicates"))
	if m == nil || o.isUnitActive("unit") {
		return ""
	}
	return "dnf was interrupted, and has left duplicates such as " + oneLine(m[1]) + "; to list them, run on that machine: dnf check --duplicates; to remove them: dnf remove --duplicates"
}
