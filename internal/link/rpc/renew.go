package rpc

import (
	"context"
	"crypto"
	"crypto/x509"
	"log/slog"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/textfile"
)

const (
	// maxCheckInterval is the longest time between two expiry checks, because the clock or the
	// certificate files may change meanwhile.
	maxCheckInterval = time.Hour
	// minRetry and maxRetry are the shortest and the longest delay after a failed renewal.
	minRetry = time.Second
	maxRetry = time.Minute
)

// Renewal renews the certificate of one process before it expires.
type Renewal struct {
	Credentials *Credentials
	// Renew gets a new certificate and installs it.
	Renew func(ctx context.Context) error
	// Wait waits for d, and returns false if ctx ends first. It defaults to a sleep that Wake can
	// interrupt.
	Wait func(ctx context.Context, d time.Duration) bool
	// Wake, if not nil, triggers an immediate check that the certificate chains to all roots.
	Wake <-chan struct{}
	Log  *slog.Logger
}

// Run renews the certificate when it is due, until ctx ends. It renews at once if the certificate
// does not chain to all trusted roots, because a root rotation is under way. It retries a renewal
// that failed or did not fix the chain, even after the certificate has expired.
func (r *Renewal) Run(ctx context.Context) error {
	wait := r.Wait
	if wait == nil {
		wait = r.sleepOrWake
	}

	retryDelay := minRetry
	for {
		left := pki.RenewAt(r.Credentials.Leaf()).Sub(r.Credentials.Now())
		if left <= 0 || !r.Credentials.ChainsToAllRoots() {
			err := r.Renew(ctx)
			if err != nil {
				r.Log.Warn("certificate not renewed", "ends", r.Credentials.NotAfter(), "error", err)
			} else {
				r.Log.Info("certificate renewed", "ends", r.Credentials.NotAfter())
			}

			switch {
			case err != nil:
				left = retryDelay
				retryDelay = min(2*retryDelay, maxRetry)
			case !r.Credentials.ChainsToAllRoots():
				// The controller that renewed the certificate does not know all our roots yet, and
				// may never know them.
				left = retryDelay
				retryDelay = min(2*retryDelay, maxCheckInterval)
			default:
				retryDelay = minRetry
				// A certificate with a very short lifetime must not cause a busy loop.
				left = max(pki.RenewAt(r.Credentials.Leaf()).Sub(r.Credentials.Now()), minRetry)
			}
		}

		if !wait(ctx, min(left, maxCheckInterval)) {
			return nil
		}
	}
}

func (r *Renewal) sleepOrWake(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-r.Wake:
	case <-sleep.AfterIdle(d):
	}
	return ctx.Err() == nil
}

// Leaf returns our certificate.
func (c *Credentials) Leaf() *x509.Certificate { return c.current().pair.Leaf }

// PublicKey returns our public key.
func (c *Credentials) PublicKey() crypto.PublicKey { return c.Leaf().PublicKey }

// SetCertificate replaces our certificate. The new one must have the same key and the same
// identity, and must chain to a root that we trust. Otherwise it returns ErrRefused.
func (c *Credentials) SetCertificate(data []byte) error {
	keyPEM, err := textfile.ReadRaw(c.key)
	if err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "credentials: %w", err)
	}
	l := c.current()
	if err := pki.CheckRenewed(data, keyPEM, l.id, l.pool, c.Now()); err != nil {
		return err
	}

	if err := durable.Write(c.cert, data); err != nil {
		return err
	}

	// Force a reload, because the file's mtime is too coarse to detect two quick changes.
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = [3]fileStamp{}
	return nil
}
