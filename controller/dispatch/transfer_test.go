package dispatch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

var digestA = records.Image{SHA256: strings.Repeat("ab", 32)}

func mustJoin(t *testing.T, tr *transfer, host string) role {
	t.Helper()
	r, err := tr.join(t.Context(), host, nil, func(context.Context) (records.Image, error) { return digestA, nil })
	if err != nil {
		t.Fatalf("join(%s): %v", host, err)
	}
	return r
}

// wantFirstPeer checks that a host copies from peers only, and which of them it asks first.
func wantFirstPeer(t *testing.T, r role, peer string) {
	t.Helper()
	if r.wan {
		t.Errorf("role = %+v, want no download from the source", r)
	}
	if slices.Index(r.peers, peer) != 0 {
		t.Errorf("peers = %v, want %s first", r.peers, peer)
	}
}

// wantReader checks that a host downloads from the source.
func wantReader(t *testing.T, r role) {
	t.Helper()
	if !r.wan {
		t.Fatalf("role = %+v, want a download from the source", r)
	}
}

func TestOneHostReadsTheSourceAndTheRestFormATree(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	var readers, lines []string
	for i := range 5 {
		host := fmt.Sprintf("pve%d", i+1)
		r := mustJoin(t, tr, host)
		if r.wan {
			readers = append(readers, host)
		}
		lines = append(lines, host+": "+strings.Join(r.peers, " "))
	}

	if !slices.Equal(readers, []string{"pve1"}) {
		t.Errorf("readers = %v, want only pve1", readers)
	}
	want := []string{"pve1: ", "pve2: pve1", "pve3: pve1 pve2", "pve4: pve2 pve1 pve3", "pve5: pve2 pve1 pve3 pve4"}
	if !slices.Equal(lines, want) {
		t.Errorf("%s\nwant\n%s", strings.Join(lines, "\n"), strings.Join(want, "\n"))
	}

	tr.markComplete("pve1", digestA)
	wantFirstPeer(t, mustJoin(t, tr, "pve5"), "pve1")
}

func TestTransferPrefersPeersToTheSource(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, []string{"pve8", "pve9"})
	first := mustJoin(t, tr, "pve1")
	second := mustJoin(t, tr, "pve2")
	if first.wan || second.wan {
		t.Errorf("roles = %+v and %+v, want no download of an image that hosts have", first, second)
	}
	if first.peers[0] == second.peers[0] {
		t.Errorf("both begin with %s", first.peers[0])
	}

	tr.recordFailedAttempt("pve1")
	if mustJoin(t, tr, "pve1").wan {
		t.Error("one failure is no reason to read the source")
	}

	tr.recordFailedAttempt("pve1")
	if !mustJoin(t, tr, "pve1").wan {
		t.Error("nobody gives it, and its source is not asked")
	}
}

func TestTransferResumesOnTheHostWithMostData(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	asked := 0
	tr.received = func(_ context.Context, hosts []string) map[string]int64 {
		asked++
		return map[string]int64{"pve2": 40, "pve3": 50}
	}
	for _, host := range []string{"pve1", "pve2", "pve3"} {
		mustJoin(t, tr, host)
	}

	tr.recordFailedAttempt("pve1")
	// pve2 notices first, and must not read from the source what pve3 has.
	wantFirstPeer(t, mustJoin(t, tr, "pve2"), "pve3")
	reader := mustJoin(t, tr, "pve3")
	wantReader(t, reader)
	if len(reader.peers) != 0 {
		t.Errorf("peers of pve3 = %v, want none", reader.peers)
	}
	if r := mustJoin(t, tr, "pve1"); r.wan {
		t.Errorf("pve1 came back and reads beside pve3: %+v", r)
	}
	if asked != 1 {
		t.Errorf("the hosts were asked %d times, want once", asked)
	}
}

func TestTransferReplacesAnAbsentReader(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	now := time.Now()
	tr.now = func() time.Time { return now }
	tr.received = func(context.Context, []string) map[string]int64 { return map[string]int64{"pve3": 50} }
	for _, host := range []string{"pve1", "pve2", "pve3"} {
		mustJoin(t, tr, host)
	}
	tr.recordFailedAttempt("pve1")
	if mustJoin(t, tr, "pve2").wan {
		t.Error("pve2 reads")
	}
	now = now.Add(nominationTimeout + time.Second)
	tr.removeHost("pve3")
	if !mustJoin(t, tr, "pve2").wan {
		t.Error("nobody reads the source")
	}
}

func TestTransferWithoutChecksumWaitsForTheFirstHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTransfer(&spec.Image{Name: "noble"}, records.Image{}, nil)
		first := mustJoin(t, tr, "pve1")
		wantReader(t, first)
		if first.digest.SHA256 != "" {
			t.Fatalf("digest = %+v, want none yet", first.digest)
		}

		got := make(chan role, 2)
		for _, host := range []string{"pve2", "pve3"} {
			go func() { got <- mustJoin(t, tr, host) }()
		}
		synctest.Wait()
		select {
		case r := <-got:
			t.Fatalf("began before the digest was known: %+v", r)
		default:
		}

		tr.markComplete("pve1", digestA)
		for range 2 {
			r := <-got
			wantFirstPeer(t, r, "pve1")
			if r.digest != digestA {
				t.Errorf("digest = %+v, want %+v", r.digest, digestA)
			}
		}
	})
}

func TestTransferWithoutChecksumFailsOverToTheNextHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTransfer(&spec.Image{Name: "noble"}, records.Image{}, nil)
		mustJoin(t, tr, "pve1")
		got := make(chan role, 1)
		go func() { got <- mustJoin(t, tr, "pve2") }()
		synctest.Wait()
		tr.removeHost("pve1")
		wantReader(t, <-got)
	})
}

func TestFaultySourceIsAskedOnce(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, records.Image{}, nil)
	mustJoin(t, tr, "pve1")
	tr.markSourceFaulty("pve1", "it is an HTML page, not an image")
	tr.removeHost("pve1")
	_, err := tr.join(t.Context(), "pve2", nil, nil)
	expect.Error(t, err, errdefs.ErrRefused, "HTML page", "pve1")
}

func TestChecksumListIsReadOnceEvenIfIncomplete(t *testing.T) {
	lists := 0
	tr := newTransfer(&spec.Image{Name: "noble", Checksums: "http://x/SUMS"}, records.Image{}, nil)
	read := func(context.Context) (records.Image, error) { lists++; return digestA, nil }
	for i, host := range []string{"pve1", "pve2"} {
		r, err := tr.join(t.Context(), host, nil, read)
		if err != nil {
			t.Fatalf("join(%s): %v", host, err)
		}
		if r.digest != digestA {
			t.Errorf("%s: digest = %+v, want %+v", host, r.digest, digestA)
		}
		if want := i == 0; r.wan != want {
			t.Errorf("%s: wan = %t, want %t", host, r.wan, want)
		}
	}
	if lists != 1 {
		t.Errorf("the list was read %d times, want once", lists)
	}

	tr = newTransfer(&spec.Image{Name: "noble", Checksums: "http://x/SUMS"}, records.Image{}, nil)
	for range 2 {
		_, err := tr.join(t.Context(), "pve1", nil, func(context.Context) (records.Image, error) {
			lists++
			return records.Image{}, errdefs.Errorf(errdefs.ErrRefused, "the list does not name noble.img")
		})
		expect.Error(t, err, errdefs.ErrRefused)
	}
	if lists != 2 {
		t.Errorf("the incomplete list was read %d times, want once", lists-1)
	}
}

func TestCancelledRunWaitsForNoDigest(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, records.Image{}, nil)
	mustJoin(t, tr, "pve1")
	over := make(chan struct{})
	close(over)
	if _, err := tr.join(t.Context(), "pve2", over, nil); !errors.Is(err, ErrCancelled) {
		t.Errorf("join = %v, want %v", err, ErrCancelled)
	}
}

// Whichever hosts fail and return, no two hosts read the source at once, and no host is told to copy from itself.
func TestAtMostOneHostReadsTheSource(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
		hosts := []string{"pve1", "pve2", "pve3", "pve4"}
		received := map[string]int64{}
		tr.received = func(context.Context, []string) map[string]int64 { return received }
		reading := ""

		for range rapid.IntRange(1, 40).Draw(t, "events") {
			host := rapid.SampledFrom(hosts).Draw(t, "host")
			switch rapid.IntRange(0, 4).Draw(t, "what") {
			case 0, 1:
				r, err := tr.join(t.Context(), host, nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				if r.wan && reading != "" && reading != host {
					t.Fatalf("%s reads while %s does", host, reading)
				}
				if r.wan {
					reading = host
				}
				if slices.Contains(r.peers, host) {
					t.Fatalf("%s is sent to itself", host)
				}
				received[host] += rapid.Int64Range(0, 100).Draw(t, "bytes")
			case 2:
				tr.recordFailedAttempt(host)
			case 3:
				tr.removeHost(host)
			case 4:
				tr.markComplete(host, digestA)
			}

			if reading == host && tr.reader != host {
				reading = ""
			}
		}
	})
}

func TestTransferGivesUpOnAStalledSource(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	why := errdefs.Errorf(errdefs.ErrUnavailable, "6 MiB of 8 MiB came")
	for i, received := range []int64{10, 20, 30, 30, 30} {
		if r := mustJoin(t, tr, "pve1"); !r.wan {
			t.Fatalf("attempt %d: role = %+v, want a download from the source", i, r)
		}
		tr.recordFailedDownload("pve1", received, why)
		tr.recordFailedAttempt("pve1")
	}

	for _, host := range []string{"pve1", "pve2"} {
		_, err := tr.join(t.Context(), host, nil, nil)
		expect.Error(t, err, errdefs.ErrUnavailable, "pve1 tried the download 3 times: 6 MiB of 8 MiB came")
	}
}

// A host that cannot reach the source must not make all other hosts give up on the source.
func TestFailedReaderIsReplacedByAHostWithAsMuchData(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	received := map[string]int64{"pve1": 0, "pve2": 0}
	tr.received = func(context.Context, []string) map[string]int64 { return received }
	mustJoin(t, tr, "pve1")
	mustJoin(t, tr, "pve2")

	tr.recordFailedDownload("pve1", 0, errdefs.Errorf(errdefs.ErrUnavailable, "no route to host"))
	tr.recordFailedAttempt("pve1")
	failed := mustJoin(t, tr, "pve1")
	wantFirstPeer(t, failed, "pve2")
	if len(failed.peers) != 1 {
		t.Errorf("peers of pve1 = %v, want only pve2", failed.peers)
	}

	// The earlier attempt of pve2 fails, which says nothing about the source.
	if tr.isReader("pve2") {
		t.Error("pve2 has not come for it yet")
	}
	tr.recordFailedAttempt("pve2")
	wantReader(t, mustJoin(t, tr, "pve2"))
	if !tr.isReader("pve2") {
		t.Error("isReader(pve2) = false after its join, want true")
	}

	// A reader that has more data than the others remains the reader.
	received["pve2"] = 10
	tr.recordFailedAttempt("pve2")
	wantReader(t, mustJoin(t, tr, "pve2"))
}

// Of three hosts two may be behind the same firewall.
func TestTransferPrefersAReaderThatHasNotFailed(t *testing.T) {
	tr := newTransfer(&spec.Image{Name: "noble"}, digestA, nil)
	tr.received = func(context.Context, []string) map[string]int64 {
		return map[string]int64{"pve1": 0, "pve2": 0, "pve3": 0}
	}
	for _, host := range []string{"pve1", "pve2", "pve3"} {
		mustJoin(t, tr, host)
	}
	for _, host := range []string{"pve1", "pve2"} {
		if !tr.isReader(host) {
			t.Fatalf("%s does not read", host)
		}
		tr.recordFailedDownload(host, 0, errdefs.Errorf(errdefs.ErrUnavailable, "no route to host"))
		tr.recordFailedAttempt(host)
		mustJoin(t, tr, host) // and is told to ask the others
		mustJoin(t, tr, "pve2")
	}
	if r := mustJoin(t, tr, "pve3"); !r.wan {
		t.Errorf("pve3 %+v", r)
	}
}

// The reader may finish between a host's failed attempt and the decision to repeat it.
func TestHostTriesAgainAfterTheReaderHasFinished(t *testing.T) {
	tr := newTransfer(&spec.Image{}, digestA, nil)
	wantReader(t, mustJoin(t, tr, "pve1"))
	mustJoin(t, tr, "pve2")
	tr.markComplete("pve1", digestA)

	tr.recordFailedAttempt("pve2")
	expect.Equal(t, "another attempt after the first failure", tr.expectsPeer("pve2"), true)
	tr.recordFailedAttempt("pve2")
	expect.Equal(t, "another attempt after the second failure", tr.expectsPeer("pve2"), false)
}
