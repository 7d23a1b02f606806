package dispatch

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// transfer distributes one image to the hosts of a run. One host at a time, the reader, downloads it from its
// source. The other hosts copy it from each other while it arrives. A host copies only from hosts that have the
// whole file or come earlier in order, so there are no cycles. When the reader fails, the host with the most data
// takes over.
type transfer struct {
	image     *spec.Image
	peersOnly bool   // the source now serves another file, so only hosts can have this one
	newest    bool   // the image's name is resolved again
	before    string // with newest: the digest that the name resolved to before
	build     string // of the template that the image is a copy of
	reported  bool   // the new digest has been reported
	// received asks hosts how many bytes of the image they have, and omits those that do not answer. It is called after
	// the reader was lost.
	received func(ctx context.Context, hosts []string) map[string]int64
	now      func() time.Time

	mu           sync.Mutex
	digest       records.Image  // SHA256 and SHA512 are empty while the digest is unknown
	listed       bool           // the checksum list was read, or the image has none
	reader       string         // the host that may download from the source, or ""
	nominatedAt  time.Time      // when the reader was chosen in its absence; zero once it has taken the role
	readerLost   bool           // the last reader failed
	failed       string         // the last host whose download from the source failed
	order        []string       // the hosts that are receiving the file, the reader first
	complete     []string       // the hosts that have the whole file
	copyFailures map[string]int // by host: failed attempts to copy from the hosts that have the whole file
	fault        error          // why the source cannot deliver the file
	mostBytes    int64          // the most bytes that a reader had when it failed
	stalled      int            // failed downloads since mostBytes last grew
	tried        []string       // the hosts that made those downloads
	changed      chan struct{}  // closed and replaced on every change
}

// nominationTimeout is how long the transfer waits for a chosen reader to take the role.
const nominationTimeout = 20 * time.Second

// role tells one host where to get the file.
type role struct {
	peers  []string // the hosts to copy from, best first
	wan    bool     // the host may download from the source
	digest records.Image
}

// newTransfer returns a transfer. complete names the hosts that have the file already.
func newTransfer(image *spec.Image, digest records.Image, complete []string) *transfer {
	return &transfer{
		image: image, digest: digest, listed: image.Checksums == "", complete: complete,
		copyFailures: make(map[string]int), changed: make(chan struct{}), now: time.Now,
	}
}

func (t *transfer) digestKnown() bool { return t.digest.SHA256 != "" || t.digest.SHA512 != "" }

// wake wakes the hosts that wait in join. The caller holds mu.
func (t *transfer) wake() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// join returns a host's role. While another host finds out the digest, join waits, until over is closed. list reads
// the checksum list through the joining host.
func (t *transfer) join(ctx context.Context, host string, over <-chan struct{}, list func(context.Context) (records.Image, error)) (role, error) {
	for {
		t.mu.Lock()
		if t.fault != nil {
			defer t.mu.Unlock()
			return role{}, t.fault
		}

		switch {
		case t.digestKnown():
			t.mu.Unlock()
			return t.assignRole(ctx, host), nil
		case t.reader == "" || t.reader == host:
			t.reader = host
			listed := t.listed
			t.mu.Unlock()
			if listed {
				return role{wan: true}, nil
			}
			if err := t.readChecksumList(ctx, host, list); err != nil {
				return role{}, err
			}
			continue
		}

		changed := t.changed
		t.mu.Unlock()
		select {
		case <-changed:
		case <-over:
			return role{}, ErrCancelled
		case <-ctx.Done():
			return role{}, context.Cause(ctx)
		}
	}
}

// readChecksumList finds the digest in the image's list of checksums.
func (t *transfer) readChecksumList(ctx context.Context, host string, list func(context.Context) (records.Image, error)) error {
	digest, err := list(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.wake()
	if t.reader == host {
		t.reader = "" // the reader is chosen again
	}

	switch kind := errdefs.KindOf(err); {
	case kind == errdefs.ErrRefused || kind == errdefs.ErrNotFound:
		t.fault = err
		return err
	case err != nil:
		return err
	}
	t.listed = true
	t.digest = digest
	return nil
}

// assignRole returns a host's role, once the digest is known.
func (t *transfer) assignRole(ctx context.Context, host string) role {
	t.mu.Lock()
	ask := t.readerLost && t.reader == "" && t.received != nil
	active := slices.Clone(t.order)
	t.mu.Unlock()

	var received map[string]int64
	if ask {
		received = t.received(ctx, active)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.order, host) {
		t.order = append(t.order, host)
	}
	promisedToOther := t.reader != "" && t.reader != host && !t.nominatedAt.IsZero()
	if promisedToOther && t.now().Sub(t.nominatedAt) > nominationTimeout {
		t.reader = ""
	}

	if t.reader == "" && !t.peersOnly && t.needsReader(host) {
		t.reader = host
		t.nominatedAt = time.Time{}
		if next := hostWithMostData(t.order, received); next != "" && received[next] > received[host] {
			t.reader = next
			t.nominatedAt = t.now()
		} else if next := t.replacementReader(host, received); next != "" {
			t.reader = next
			t.nominatedAt = t.now()
		}
		t.readerLost = false
		others := without(t.order, t.reader)
		t.order = append([]string{t.reader}, others...)
		t.wake()
	}

	if t.reader == host {
		t.nominatedAt = time.Time{}
	}
	return role{peers: t.peers(host), wan: t.reader == host, digest: t.digest}
}

// needsReader reports whether a host depends on a download from the source: no other host has the whole file, or
// copies from those hosts have failed repeatedly.
func (t *transfer) needsReader(host string) bool {
	if t.image.Template != 0 {
		return false // the plan names the host that copies it
	}
	others := without(t.complete, host)
	return len(others) == 0 || t.copyFailures[host] > 1
}

// replacementReader returns a new reader in place of a host whose download just failed, because the fault may be that
// host's. It skips hosts with less data, which would download parts again, and prefers hosts that have not tried
// yet.
func (t *transfer) replacementReader(host string, received map[string]int64) string {
	if host != t.failed {
		return ""
	}

	found := ""
	for _, h := range t.order {
		has, there := received[h]
		switch {
		case h == host || !there || has < received[host]:
		case !slices.Contains(t.tried, h):
			return h
		case found == "":
			found = h
		}
	}
	return found
}

// without returns a copy of names that lacks one name.
func without(names []string, name string) []string {
	return xslices.Without(names, func(n string) bool { return n == name })
}

// hostWithMostData returns the host with the most data. In a tie, the earlier host wins.
func hostWithMostData(order []string, received map[string]int64) string {
	best := ""
	for _, h := range order {
		if received[h] > received[best] {
			best = h
		}
	}
	return best
}

// peers returns the hosts that a host may copy from. The hosts with the whole file come first, rotated so that each
// host starts with another. Next is the host's parent in a binary tree over order, so that no host sends to all.
// The other earlier hosts come last.
func (t *transfer) peers(host string) []string {
	complete := without(t.complete, host)
	place := slices.Index(t.order, host)
	if n := len(complete); n > 1 {
		from := place % n
		complete = append(slices.Clone(complete[from:]), complete[:from]...)
	}
	if t.reader == host || place <= 0 {
		return complete
	}
	before := slices.Clone(t.order[:place])
	parent := before[(place-1)/2]
	before = append([]string{parent}, without(before, parent)...)
	return append(complete, slices.DeleteFunc(before, func(h string) bool { return slices.Contains(complete, h) })...)
}

// recordFailedAttempt records that a host's attempt failed. If the host was downloading from the source, it loses that
// role. A host that was only chosen as the next reader keeps the role, and takes it with its next attempt.
func (t *transfer) recordFailedAttempt(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reader == host && t.nominatedAt.IsZero() {
		t.reader = ""
		t.readerLost = true
		t.failed = host
	} else if t.reader != host && len(t.complete) > 0 {
		t.copyFailures[host]++
	}
	t.wake()
}

// sourceAttempts is how many downloads in a row may fail without getting further. In each of them, the agent has
// tried every URL several times.
const sourceAttempts = 3

// isReader reports whether a host is downloading from the source.
func (t *transfer) isReader(host string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reader == host && t.nominatedAt.IsZero()
}

// recordFailedDownload records that the reader failed after it had received some bytes. A source that repeatedly gets no further is faulty.
// Without this limit, a source that always breaks off would be read forever, and from the start each time if it
// cannot resume.
func (t *transfer) recordFailedDownload(host string, received int64, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if received > t.mostBytes {
		t.mostBytes = received
		t.stalled = 0
		t.tried = nil
	}
	if !slices.Contains(t.tried, host) {
		t.tried = append(t.tried, host)
	}

	t.stalled++
	if t.stalled >= sourceAttempts && t.fault == nil {
		t.fault = errdefs.Errorf(errdefs.ErrUnavailable, "%s tried the download %d times: %w", strings.Join(t.tried, ", "), t.stalled, why)
		t.wake()
	}
}

// isSourceFaulty reports whether the source cannot deliver the file.
func (t *transfer) isSourceFaulty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fault != nil
}

// expectsPeer reports whether a host can count on another one: on the reader, or on a host that has just received the whole file.
func (t *transfer) expectsPeer(host string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasUntriedCopy := len(t.complete) > 0 && t.copyFailures[host] <= 1
	return hasUntriedCopy || (t.reader != "" && t.reader != host)
}

// removeHost removes a host from the transfer.
func (t *transfer) removeHost(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.order = without(t.order, host)
	if t.reader == host {
		t.reader = ""
		t.readerLost = true
	}
	t.wake()
}

// markComplete records that a host has the whole file, with that digest.
func (t *transfer) markComplete(host string, digest records.Image) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.digest = digest
	t.order = without(t.order, host)
	if !slices.Contains(t.complete, host) {
		t.complete = append(t.complete, host)
	}
	if t.reader == host {
		t.reader = ""
		t.readerLost = false
	}
	t.wake()
}

// markSourceFaulty records that the source cannot deliver the file, so that no other host tries.
func (t *transfer) markSourceFaulty(host, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.fault == nil {
		t.fault = errdefs.Errorf(errdefs.ErrRefused, "the download on %s failed: %s", host, why)
	}
	t.wake()
}

// transfers holds the transfers of one run, by imageKey.
type transfers struct {
	mu  sync.Mutex
	all map[string]*transfer
	// progressed is the time of the last event of each fetch, by step.
	progressed lockedMap[time.Time]
}

func newTransfers() *transfers {
	return &transfers{all: make(map[string]*transfer)}
}

func (t *transfers) getOrCreate(key string, begin func() *transfer) *transfer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[key] == nil {
		t.all[key] = begin()
	}
	return t.all[key]
}

// lookup returns the transfer for a key, or nil.
func (t *transfers) lookup(key string) *transfer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[key]
}
