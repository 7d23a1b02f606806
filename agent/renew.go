package agent

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"time"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// renewTimeout is the timeout for requesting a new certificate from one controller.
const renewTimeout = 3 * time.Second

// trustPollInterval is how often the agent polls the controllers for the current trust. An agent that was
// cut off from the network may have missed a new root, and would get no more updates. firstTrustPollInterval is
// the interval until a controller has sent the trust for the first time.
const (
	trustPollInterval      = 5 * time.Minute
	firstTrustPollInterval = 5 * time.Second
	// routePoll is the retry interval while the host has no network yet.
	routePoll = 200 * time.Millisecond
	// refreshTimeout limits one poll, and allows for a few controllers that are down.
	refreshTimeout = 30 * time.Second
)

// refreshAtStartup fetches the revocation list, and renews the certificate if it expired while this host was
// off. It runs before the agent serves or makes other calls.
func (t *trust) refreshAtStartup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	if err := retryWithoutRoute(ctx, t.refresh); err != nil {
		// poll retries while the agent serves.
		t.log.Warn("no controller sent the list of trusted roots, so the old list is still used", "ends", t.creds.NotAfter(), "error", err)
	}
}

// retryWithoutRoute retries ask for up to askTimeout while there is no route to the controllers: a
// host may boot faster than its bridge or the switch. It does not retry a reachable controller that
// does not answer.
func retryWithoutRoute(ctx context.Context, ask func(context.Context) error) error {
	var err error
	wait.Until(ctx, routePoll, askTimeout, func() bool {
		err = ask(ctx)
		return err == nil || !isNoRoute(err)
	})
	return err
}

// isNoRoute reports whether err means that the kernel has no route. It compares text, because gRPC
// does not keep the errno.
func isNoRoute(err error) bool {
	for _, e := range []syscall.Errno{syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EADDRNOTAVAIL} {
		if strings.Contains(err.Error(), e.Error()) {
			return true
		}
	}
	return false
}

// refresh fetches the current trust. If the agent's certificate has expired, or either side rejects
// the other, there may be a new root. refresh then renews the certificate, which also fetches the
// root.
func (t *trust) refresh(ctx context.Context) error {
	if !t.creds.Now().After(t.creds.NotAfter()) {
		err := t.fetchFromControllers(ctx)
		if !errors.Is(err, errdefs.ErrDenied) && !errors.Is(err, errdefs.ErrRefused) {
			return err
		}
	}
	return t.renew(ctx)
}

// poll polls for the current trust until ctx ends, so that a missed update is soon caught up.
func (t *trust) poll(ctx context.Context) error {
	for {
		pause := trustPollInterval
		if !t.hasTrust() {
			pause = firstTrustPollInterval
		}
		if !sleep.Idle(ctx, pause) {
			return nil
		}
		bounded, cancel := context.WithTimeout(ctx, refreshTimeout)
		if err := t.refresh(bounded); err != nil && ctx.Err() == nil {
			t.log.Debug("no controller sent the list of trusted roots", "error", err)
		}
		cancel()
	}
}

func (t *trust) hasTrust() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.received
}

// renew asks each controller in turn for a new certificate. It also applies the trust in the
// response, because roots and gossip keys may have changed.
func (t *trust) renew(ctx context.Context) error {
	controllers, err := t.loadControllers()
	if err != nil {
		return err
	}

	err = errdefs.Errorf(errdefs.ErrUnavailable, "no controller is known that renews certificates")
	var errs []error
	for _, c := range controllers {
		if c.Enrol == "" {
			continue
		}
		if err = t.renewAt(ctx, c); err == nil {
			return nil
		}
		errs = append(errs, err)
	}

	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	return err
}

func (t *trust) renewAt(ctx context.Context, c knownController) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	conn, err := rpc.DialEnrol(c.Enrol, nil, t.creds)
	if err != nil {
		return err
	}
	defer conn.Close()

	resp, err := trustv1.NewEnrolServiceClient(conn).Renew(ctx, &trustv1.RenewRequest{})
	if err != nil {
		return err
	}

	// The new certificate may be signed by a new root.
	changed, err := t.creds.SetCertificateAndRoots(resp.GetCertificate(), resp.GetTrust().GetRoots())
	if err != nil {
		return err
	}
	if changed {
		t.log.Info("the bundle of roots changed", "number", pki.BundleNumber(resp.GetTrust().GetRoots()))
	}
	return t.apply(resp.GetTrust())
}
