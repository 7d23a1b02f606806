package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const verificationSpec = homelabv1.Verification_VERIFICATION_SPEC

// Peer is another host that has a file, or is fetching it.
type Peer interface {
	// Name returns the host's name.
	Name() string
	// Pull streams the file with that digest from offset on, until ctx ends. The data is untrusted
	// until the digest of the whole file matches.
	Pull(ctx context.Context, want Digests, offset int64) (PeerDownload, error)
}

// PeerDownload is a file that a peer is sending. Read returns io.EOF only after the peer has sent the
// file to its end.
type PeerDownload struct {
	io.ReadCloser
	// Bytes is the size of the whole file, or 0 if unknown.
	Bytes int64
	// Complete is true if the peer claims to have the complete, verified file.
	Complete bool
}

// fetchFromPeers fetches the file from the peers for as long as any of them delivers data. The second
// result reports whether the file is complete. If it is false and there is no error, the caller may
// try the source.
func (f *fetch) fetchFromPeers(ctx context.Context) (Image, bool, error) {
	// A host that may use the source does not wait for peers that have no data yet.
	timeout := f.s.peerStartTimeout
	if f.WAN {
		timeout = 0
	}

	began := time.Now()
	wait := f.s.retryInterval / 8
	last := began
	for {
		progress := false
		for i, peer := range f.Peers {
			if f.excluded[peer.Name()] {
				continue
			}

			together := !f.singleSender
			img, gave, ok, err := f.fetchFromPeer(ctx, peer)
			if ok || err != nil {
				return img, ok, err
			}
			progress = progress || gave
			if together && f.singleSender {
				break // start again at the first peer, to find the bad one
			}
			if i == 0 && f.isPeerAboutToStart(peer, began) {
				break
			}
		}
		if ctx.Err() != nil {
			return Image{}, false, ctx.Err()
		}

		if progress {
			// After some progress, wait only briefly for a peer with more data. If there is none,
			// the controller decides which host continues the download.
			last = time.Now()
			timeout = min(timeout, f.s.peerIdleTimeout)
			continue
		}

		left := slices.ContainsFunc(f.Peers, func(p Peer) bool { return !f.excluded[p.Name()] })
		if !left || time.Since(last) >= timeout {
			return Image{}, false, nil
		}
		// Back off from a short wait, because the first peer has usually just started.
		if !sleep.For(ctx, wait) {
			return Image{}, false, ctx.Err()
		}
		wait = min(2*wait, f.s.retryInterval)
	}
}

// isPeerAboutToStart reports whether a peer without the file is probably about to start, because all hosts of
// a run start at once. The first peer gets this grace period so that the hosts do not all pull from
// whichever host was fastest.
func (f *fetch) isPeerAboutToStart(peer Peer, began time.Time) bool {
	return !f.WAN && errors.Is(f.why.of(peer.Name()), errdefs.ErrNotFound) && time.Since(began) < f.s.peerStartTimeout/5
}

// fetchFromPeer fetches what one peer delivers, and verifies the file once it is complete.
func (f *fetch) fetchFromPeer(ctx context.Context, peer Peer) (img Image, gave, ok bool, err error) {
	if f.singleSender {
		if err := f.p.restart(); err != nil {
			return Image{}, false, false, err
		}
	}

	before, _ := f.p.size()
	whole, err := f.pull(ctx, peer)
	after, _ := f.p.size()
	gave = after > before
	if err != nil {
		if _, ok := errors.AsType[checkError](err); ok {
			return Image{}, gave, false, err
		}
		if ctx.Err() != nil {
			return Image{}, gave, false, ctx.Err()
		}

		f.why.add(peer.Name(), err)
		if errors.Is(err, errdefs.ErrRefused) {
			// The data did not start like an image, or was too long.
			f.excluded[peer.Name()] = true
			return Image{}, false, false, f.p.restart()
		}
		// When senders are not mixed, the next peer cannot use this data, so it is no progress.
		return Image{}, gave && !f.singleSender, false, nil
	}

	f.url = f.Source.GetUrl()
	img, differs, err := f.verifyAndStore()
	if err != nil {
		return Image{}, gave, false, err
	}
	if differs == "" {
		return img, gave, true, nil
	}
	return Image{}, true, false, f.discardCorrupt(peer.Name(), whole, f.p.digests())
}

// pull requests the missing bytes from a peer. whole is true if the peer claims to have the
// complete file.
func (f *fetch) pull(ctx context.Context, peer Peer) (whole bool, err error) {
	done, total := f.p.size()
	if total > 0 && done == total {
		return false, nil
	}

	ctx, cancel := context.WithCancelCause(ctx)
	w := &stallGuard{ctx: ctx, cancel: cancel, timeout: f.s.stallTimeout}
	w.start()
	got, err := peer.Pull(ctx, f.p.want, done)
	w.timer.Stop()
	if err != nil {
		if c := context.Cause(ctx); c != nil {
			err = c
		}
		cancel(nil)
		return false, err
	}

	w.body = got
	defer w.Close()
	otherSize := total > 0 && got.Bytes > 0 && got.Bytes != total
	if otherSize && done > 0 {
		return false, errdefs.Errorf(errdefs.ErrUnavailable, "it reports %d bytes, but the file has %d", got.Bytes, total)
	}

	f.p.pieces++
	in := &incoming{body: w, from: done, total: got.Bytes, sentExtraData: func() bool { return false }}
	return got.Complete, f.checkAndReceive(ctx, in, peer.Name())
}

// discardCorrupt discards a file with the wrong digest, and reports who sent it. If several peers
// contributed, it switches to one sender at a time.
func (f *fetch) discardCorrupt(last string, whole bool, got Digests) error {
	from := f.p.from
	if err := f.p.restart(); err != nil {
		return err
	}

	sum := got.SHA256
	should := f.p.want.SHA256
	kind := "SHA-256"
	if should == "" || sum == should {
		kind = "SHA-512"
		sum = got.SHA512
		should = f.p.want.SHA512
	}

	if len(from) > 1 {
		f.singleSender = true
		err := errdefs.Errorf(errdefs.ErrUnavailable, "the data from several hosts has the wrong checksum: %s %s, should be %s", kind, sum, should)
		f.why.add("together", err)
		f.reportBadPeer("", fmt.Sprintf("the data from %s has the wrong checksum: %s %s, should be %s; retrying with one host at a time", joinNames(from), kind, sum, should))
		return nil
	}

	text := fmt.Sprintf("%s sent data with the wrong checksum: %s %s, should be %s", last, kind, sum, should)
	f.excluded[last] = true
	f.why.add(last, errdefs.Errorf(errdefs.ErrRefused, "wrong checksum: %s %s, should be %s", kind, sum, should))
	if whole {
		f.reportBadPeer(last, text)
	} else {
		// The peer only relayed its own unfinished download, and will detect the error itself.
		f.reportBadPeer("", text+"; that host was relaying its own unfinished download")
	}
	return nil
}

func (f *fetch) reportBadPeer(peer, text string) {
	if f.OnBadPeer != nil {
		f.OnBadPeer(peer, text)
	}
}

// joinNames joins names as "a, b and c".
func joinNames(names []string) string {
	out := ""
	for i, n := range names {
		switch {
		case i == 0:
		case i == len(names)-1:
			out += " and "
		default:
			out += ", "
		}
		out += n
	}
	return out
}
