package authority

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/rpc"
)

const (
	// pushTimeout bounds telling one agent: everybody has to know within 5 s.
	pushTimeout = 2 * time.Second
	// firstRetry is how soon the trust is sent again to an agent that did not take it. The
	// time doubles up to lastRetry.
	firstRetry = 500 * time.Millisecond
	lastRetry  = 10 * time.Second
)

// pusher sends the trust in force to every agent: at once when it changes, and again to
// agents that did not answer. It also tries agents that the gossip has lost, since anybody
// with the gossip key can make a host look silent.
type pusher struct {
	a    *Authority
	news chan struct{}
	// hosts is touched by run alone.
	hosts map[string]*delivery

	mu   sync.Mutex
	have map[string]string // the version that an agent took last, by host; empty for one that is not spoken to
	took chan struct{}     // closed when have changes, and then another one
}

// delivery is the state of one agent.
type delivery struct {
	key   string // of the life of the agent and the trust that it has, or is being told
	wait  time.Duration
	next  time.Time // when it is told again; zero is never
	going bool
	done  bool
}

// sent is the result of sending the trust to one agent.
type sent struct {
	host, key, version string
	err                error
}

func newPusher(a *Authority) *pusher {
	return &pusher{a: a, news: make(chan struct{}, 1), hosts: make(map[string]*delivery), have: make(map[string]string), took: make(chan struct{})}
}

// wake has the trust sent again if it has changed.
func (p *pusher) wake() {
	select {
	case p.news <- struct{}{}:
	default: // one is waiting there already
	}
}

// run sends the trust to agents until ctx ends.
func (p *pusher) run(ctx context.Context) error {
	changed := p.a.controller.Watch(ctx)
	ended := make(chan sent)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.news:
		case _, ok := <-changed:
			if !ok {
				changed = nil
			}
		case <-timer.C:
		case e := <-ended:
			p.ended(e, time.Now())
		}
		t, err := p.a.trust()
		if err != nil {
			p.a.log.Warn("trusted roots cannot be sent", "error", err)
			timer.Reset(lastRetry)
			continue
		}
		version, err := trustVersion(t)
		if err != nil {
			return err
		}
		for host, agent := range p.a.controller.Agents() {
			key := agentLife(agent) + " " + version
			// One that does not say where it is must not cost the connection to it.
			if agent.Address == "" || !p.begin(host, key, time.Now()) {
				continue
			}
			go func() {
				e := sent{host: host, key: key, version: version, err: p.tell(ctx, host, agent.Address, t)}
				select {
				case ended <- e:
				case <-ctx.Done():
				}
			}()
		}
		timer.Reset(p.pause(time.Now()))
	}
}

// trustVersion differs between any two trusts.
func trustVersion(t *trustv1.Trust) (string, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(t)
	sum := sha256.Sum256(data)
	return string(sum[:]), err
}

// agentLife differs between two starts of an agent, and when the gossip loses or finds it.
func agentLife(p gossip.Peer) string {
	return p.Address + " " + strconv.FormatInt(p.Started.UnixNano(), 36) + " " + strconv.FormatBool(p.Alive)
}

// begin says whether to send the trust to an agent now, and notes that it is being sent.
func (p *pusher) begin(host, key string, now time.Time) bool {
	h := p.hosts[host]
	if h == nil {
		h = new(delivery)
		p.hosts[host] = h
	}
	if h.key != key {
		*h = delivery{key: key, wait: firstRetry, next: now, going: h.going}
	}
	if h.going || h.done || now.Before(h.next) {
		return false
	}
	h.going = true
	return true
}

func (p *pusher) ended(e sent, now time.Time) {
	h := p.hosts[e.host]
	h.going = false
	if h.key != e.key {
		return // there is something else to tell by now
	}
	if e.err == nil {
		h.done = true
		p.note(e.host, e.version)
		return
	}
	if errors.Is(e.err, errdefs.ErrDenied) {
		p.note(e.host, "")
	}
	p.a.log.Debug("trusted roots not sent to the agent", "host", e.host, "error", e.err)
	h.next = now.Add(h.wait)
	h.wait = min(2*h.wait, lastRetry)
}

// note records which trust an agent has, for await.
func (p *pusher) note(host, version string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.have[host] = version
	close(p.took)
	p.took = make(chan struct{})
}

// pause is the time until the next agent is due.
func (p *pusher) pause(now time.Time) time.Duration {
	least := lastRetry
	for _, h := range p.hosts {
		if !h.done && !h.going {
			least = min(least, h.next.Sub(now))
		}
	}
	return max(least, 0)
}

// await waits until all agents that are alive have the present trust, and returns those that
// are late. It does not wait for revoked agents, which stay in the gossip until its key
// changes.
func (p *pusher) await(ctx context.Context, limit time.Duration) (late []string, err error) {
	t, err := p.a.trust()
	if err != nil {
		return nil, err
	}
	version, err := trustVersion(t)
	if err != nil {
		return nil, err
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		p.mu.Lock()
		late = nil
		for host, agent := range p.a.controller.Agents() {
			has, told := p.have[host]
			if agent.Alive && has != version && !(told && has == "") {
				late = append(late, host)
			}
		}
		took := p.took
		p.mu.Unlock()
		slices.Sort(late)
		if len(late) == 0 {
			return nil, nil
		}
		select {
		case <-took:
		case <-timer.C:
			return late, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tell sends the trust to one agent, and adopts the agent's list of revoked certificates if
// it is newer.
func (p *pusher) tell(ctx context.Context, host, address string, t *trustv1.Trust) error {
	ctx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	client, err := p.a.controller.Client(host, address)
	if err != nil {
		return err
	}
	var far peer.Peer
	resp, err := client.SetTrust(ctx, &agentv1.SetTrustRequest{Trust: t}, grpc.Peer(&far))
	if err != nil {
		return err
	}
	// Certificates that the root or a lost store gave are known from here on.
	if shown := rpc.PresentedBy(&far); len(shown) > 0 {
		if err := p.a.store.Certificates.Put(ctx, p.a.issuedRecord(shown, pki.Identity{Role: pki.RoleAgent, Name: host}, "seen")); err != nil {
			return err
		}
	}
	return p.a.mergeCRL(ctx, resp.GetRevocations())
}
