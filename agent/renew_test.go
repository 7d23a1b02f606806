package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

func TestAgentRetriesUntilNetworkIsUp(t *testing.T) {
	unreachable := func(e syscall.Errno) error {
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s", (&net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", e)}).Error())
	}
	for name, c := range map[string]struct {
		fails error
		until int           // the number of calls that fail
		asked int           // the expected number of calls
		took  time.Duration // the expected total time
	}{
		"the network comes":       {fails: unreachable(syscall.EHOSTUNREACH), until: 3, asked: 4, took: 3 * routePoll},
		"the network never comes": {fails: unreachable(syscall.ENETUNREACH), until: 1000, asked: 1 + int(askTimeout/routePoll), took: askTimeout},
		"nobody listens there":    {fails: unreachable(syscall.ECONNREFUSED), until: 1000, asked: 1, took: 0},
		"it was revoked":          {fails: fmt.Errorf("%w: its certificate was revoked", errdefs.ErrDenied), until: 1000, asked: 1, took: 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				asked := 0
				err := retryWithoutRoute(t.Context(), func(context.Context) error {
					asked++
					if asked > c.until {
						return nil
					}
					return c.fails
				})

				took := time.Since(began)
				if took != c.took {
					t.Errorf("duration = %v, want %v", took, c.took)
				}
				if (asked > c.until) != (err == nil) {
					t.Errorf("got %v after %v attempts, want success if and only if they are more than %v", err, asked, c.until)
				}
				if err != nil && !errors.Is(err, c.fails) {
					t.Errorf("got %v, want %v", err, c.fails)
				}
				if asked < c.asked-1 || asked > c.asked {
					t.Errorf("asked %v times, want %v or one less", asked, c.asked)
				}
			})
		})
	}
}
