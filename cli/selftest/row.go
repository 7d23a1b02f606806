package selftest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Check is the stable name of a kind of row.
type Check string

// The checks, in their order.
const (
	Disks      Check = "disks"
	Create     Check = "create"
	SecondRun  Check = "second-run"
	Upgrade    Check = "upgrade"
	NewNode    Check = "new-node"
	StuckVM    Check = "stuck-vm"
	PodNetwork Check = "pod-network"
	Restore    Check = "restore"
	Replace    Check = "replace-server"
	CleanUp    Check = "clean-up"
)

var titles = map[Check]string{
	Disks: "disks", Create: "create, and join", SecondRun: "second run", Upgrade: "upgrade", NewNode: "new node", StuckVM: "stuck VM",
	PodNetwork: "pod network", Restore: "restore", Replace: "a server is replaced", CleanUp: "clean up",
}

// State is how a row has ended.
type State string

// The states.
const (
	Passed  State = "passed"
	Failed  State = "failed"
	Skipped State = "skipped"
)

// Row is the result of one check.
type Row struct {
	Check Check
	Host  string // only for Disks
	State State
	Took  time.Duration
	// Text says what was seen, why it has failed, or why it was skipped.
	Text  string
	Fixes []remediation.Fix
}

// Title returns the row's name for people.
func (r Row) Title() string {
	if r.Host == "" {
		return titles[r.Check]
	}
	return titles[r.Check] + " on " + r.Host
}

// findingError is why a row has not passed. Any other error fails a row too.
type findingError struct {
	state State
	text  string
	fixes []remediation.Fix
}

func (e *findingError) Error() string { return e.text }

func failedError(fix remediation.Fix, format string, args ...any) error {
	return &findingError{Failed, fmt.Sprintf(format, args...), []remediation.Fix{fix}}
}

func skippedError(format string, args ...any) error {
	return &findingError{state: Skipped, text: fmt.Sprintf(format, args...)}
}

var seeDoctor = remediation.Command("doctor").To("to check the hosts")

// withResult completes a row with the result of its check.
func (r Row) withResult(seen string, err error) Row {
	finding, isFinding := errors.AsType[*findingError](err)
	switch {
	case err == nil:
		r.State = Passed
		r.Text = seen
	case isFinding:
		r.State = finding.state
		r.Text = finding.text
		r.Fixes = slices.DeleteFunc(finding.fixes, func(w remediation.Fix) bool { return !w.Exists() })
	default:
		r.State = Failed
		r.Text = adviceForVM.ReplaceAllString(remediation.TextOf(err).WithoutFixes(), "")
		r.Fixes = []remediation.Fix{seeDoctor}
	}
	return r
}

// headline returns a message without its log and its advice, which name guests that the test deletes.
func headline(text remediation.Text) string {
	return adviceForVM.ReplaceAllString(human.FirstLine(text.WithoutFixes()), "")
}

// adviceForVM matches the commands of Proxmox that agents put into their messages as plain text.
var adviceForVM = regexp.MustCompile(`; [^;:]*: qm \w+ \d+[^;]*| \((to [^():]*: )?qm \w+ \d+[^)]*\)`)

// FirstFailure returns the first row that has failed, or nil.
func FirstFailure(rows []Row) *Row {
	if i := slices.IndexFunc(rows, func(r Row) bool { return r.State == Failed }); i >= 0 {
		return &rows[i]
	}
	return nil
}

// Outlook says whether hlctl apply is worth trying after rows of which one has failed.
func Outlook(rows []Row) string {
	for _, r := range rows {
		if r.State == Failed && slices.Contains([]Check{Disks, Create, NewNode, PodNetwork}, r.Check) {
			return fmt.Sprintf("hlctl apply is not worth trying yet, because your own guests need what has failed in %q.", r.Title())
		}
	}
	return fmt.Sprintf("hlctl apply is still worth trying, because a new cluster does not need what has failed in %q. Do not rely on that part yet.", FirstFailure(rows).Title())
}
