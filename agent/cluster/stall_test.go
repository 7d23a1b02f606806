package cluster

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// pipes is a guest.Interceptor that reaches an SSH server in memory, so that synctest controls the time.
type pipes struct {
	t        *testing.T
	server   *sshtest.Server
	stallEnd atomic.Int64 // Unix time
}

func (p *pipes) stall(d time.Duration) { p.stallEnd.Store(time.Now().Add(d).Unix()) }

func (p *pipes) Dial(context.Context, string, string) (net.Conn, error) {
	client, near := net.Pipe()
	far, server := net.Pipe()
	go p.relay(near, far)
	go p.relay(far, near)
	go p.server.Serve(server)
	return client, nil
}

// relay buffers as a socket does, and delivers nothing during a stall.
func (p *pipes) relay(from, to net.Conn) {
	packets := make(chan []byte, 1000)
	defer close(packets)
	go func() {
		defer to.Close()
		for packet := range packets {
			sleep.For(p.t.Context(), time.Until(time.Unix(p.stallEnd.Load(), 0)))
			_, _ = to.Write(packet)
		}
	}()

	for {
		packet := make([]byte, 4096)
		n, err := from.Read(packet)
		if err != nil {
			return
		}
		packets <- packet[:n]
	}
}

func (*pipes) Run(ctx context.Context, client *ssh.Client, c sshexec.Command, say sshexec.ErrorTexts) (int, error) {
	return sshexec.Run(ctx, client, c, say)
}

func (*pipes) DialOption() grpc.DialOption { return grpc.EmptyDialOption{} }

var noEvents = step.Emit(func(*homelabv1.Event) {})

func TestCommandOfAStepWaitsForAStalledGuest(t *testing.T) {
	for name, tc := range map[string]struct {
		stall, takes time.Duration
		power        homelabv1.Power
		failure      string
	}{
		"short stall": {30 * time.Second, 30 * time.Second, homelabv1.Power_POWER_RUNNING, ""},
		"long stall":  {time.Hour, 130 * time.Second, homelabv1.Power_POWER_RUNNING, "has not responded"}, // the first ping is sent after 10 s
		"VM is off":   {time.Hour, 15 * time.Second, homelabv1.Power_POWER_STOPPED, "is stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			s, want, server := newGuest(t, func(sshtest.Command) int { return 0 })
			synctest.Test(t, func(t *testing.T) {
				network := &pipes{t: t, server: server}
				s.Guests.Interceptor = network
				ctx := noEvents.NewContext(t.Context(), "testing")
				sh, err := s.Guests.Open(ctx, want)
				if err != nil {
					t.Fatal(err)
				}
				defer sh.Close()

				s.Guests.Driver.(oneVM).Power = tc.power
				network.stall(tc.stall)
				began := time.Now()
				_, err = sh.Run(ctx, ":", nil)

				if took := time.Since(began); took != tc.takes || (err == nil) != (tc.failure == "") {
					t.Fatalf("got %v after %v, want %q after %v", err, took, tc.failure, tc.takes)
				}
				if err != nil && (errdefs.IsUnknown(err) || !strings.Contains(err.Error(), tc.failure)) {
					t.Errorf("got %v, want the definite failure %q", err, tc.failure)
				}
			})
		})
	}
}

func TestSoakOutlastsAStalledGuest(t *testing.T) {
	s, want, server := newGuest(t, func(sshtest.Command) int { return 0 })
	s.SoakGrace = 5 * time.Second
	synctest.Test(t, func(t *testing.T) {
		network := &pipes{t: t, server: server}
		s.Guests.Interceptor = network
		time.AfterFunc(10*time.Second, func() { network.stall(30 * time.Second) })

		req := &agentv1.RunRequest{Want: want, Soak: durationpb.New(time.Minute)}
		if _, err := s.soak(noEvents.NewContext(t.Context(), "soaking"), req, noEvents); err != nil {
			t.Errorf("got %v, want success", err)
		}
	})
}
