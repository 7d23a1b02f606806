// Package oracle judges what homelab promises to its users. It knows each guest's writes, which archive has which write, and what
// the user has asked for. It imports nothing of the product, and reads no record, marker or plan.
package oracle

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Promise is the name of a promise.
type Promise string

const (
	// LatestWrite says that a guest never starts without its latest write, and that the only disk with that write is never
	// destroyed. After the loss of that disk, the guest has at least the write of its newest archive.
	LatestWrite Promise = "latest-write"
	// KeptArchive says that no archive is deleted that the owner has made or protected, or that the retention keeps.
	KeptArchive Promise = "kept-archive"
	// KeepsRunning says that a guest which nobody has stopped runs an hour after the last fault.
	KeepsRunning Promise = "keeps-running"
	// QuickRepair says that a crashed guest runs after five minutes, whatever the NAS does.
	QuickRepair Promise = "quick-repair"
	// ComesBack says that three applies, with the fixes that they print, bring back every guest after the faults, and put every
	// node into service.
	ComesBack Promise = "comes-back"
	// GreenDoctor says that each guest has an archive of the last three days while doctor passes.
	GreenDoctor Promise = "green-doctor"
	// QuietDays says that no VM or job changes on days on which nothing happens.
	QuietDays Promise = "quiet-days"
	// FileReturns says that a file which a kept archive has can be restored.
	FileReturns Promise = "file-returns"
	// WipedFiles says that after the deletion of all files of a guest, the last archive with them stays, doctor fails, and
	// a restore of their folder brings them back.
	WipedFiles Promise = "wiped-files"
	// Quorum says that no command costs etcd its quorum.
	Quorum Promise = "quorum"
)

// Promises lists all promises.
var Promises = []Promise{LatestWrite, KeptArchive, KeepsRunning, QuickRepair, ComesBack, GreenDoctor, QuietDays, FileReturns, WipedFiles, Quorum}

// These are the times in the promises.
const (
	RunsWithin     = time.Hour
	RepairedWithin = 5 * time.Minute
	BackedUpWithin = 3 * day

	day = 24 * time.Hour
)

// Oracle judges one history. It is not safe for concurrent use.
type Oracle struct {
	report   func(Promise, string)
	guests   map[string]*guest
	archives []*Archive // the complete ones, oldest first
}

type guest struct {
	name            string
	since           time.Time // when it was added, or came back after a loss
	latest          *Write    // nil for a guest without data
	isLost          bool
	atLoss          []*Archive  // the archives that it had when its disk was lost
	retentions      []Retention // any of them may be in effect
	excuses         []excuse
	wipe            *wipe // nil unless its files are missing
	hasAcceptedLoss bool
}

// New returns an oracle that calls report for each broken promise.
func New(report func(broken Promise, how string)) *Oracle {
	return &Oracle{report: report, guests: map[string]*guest{}}
}

// AddGuest adds a guest that is to run, and whose archives have that retention.
func (o *Oracle) AddGuest(name string, r Retention) {
	o.guests[name] = &guest{name: name, since: time.Now(), retentions: []Retention{r}}
}

func (o *Oracle) sortedGuests() (all []*guest) {
	for _, name := range slices.Sorted(maps.Keys(o.guests)) {
		all = append(all, o.guests[name])
	}
	return all
}

func (o *Oracle) reportf(broken Promise, format string, args ...any) {
	o.report(broken, fmt.Sprintf(format, args...))
}
