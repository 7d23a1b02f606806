package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// askTimeout limits a request to the controllers for the current trust. At startup, the agent waits
// this long if no controller answers.
const askTimeout = 5 * time.Second

// trust holds the roots, revocations and gossip keys that controllers send. It stores them on disk,
// so that they survive a restart.
type trust struct {
	creds       *rpc.Credentials
	gossipKeys  string // path of the gossip key file
	controllers string // path of the file that lists the known controllers
	log         *slog.Logger

	// rootsChanged signals that the root bundle changed, so the agent's certificate may need renewal.
	rootsChanged chan struct{}

	mu sync.Mutex
	// updateKeyring replaces the gossip keys. It is nil until the gossip is set up.
	updateKeyring func([][]byte) error
	// received is true once a controller has sent the trust since startup.
	received bool
}

// openTrust loads the stored trust. It must run before the agent serves or makes calls.
func openTrust(cfg Config, creds *rpc.Credentials, log *slog.Logger) (*trust, error) {
	t := &trust{
		creds: creds, gossipKeys: cfg.GossipKeys, controllers: filepath.Join(cfg.State, controllersFile), log: log, rootsChanged: make(chan struct{}, 1),
	}
	return t, creds.LoadRevocations(filepath.Join(cfg.State, revocationsFile))
}

// SetTrust applies the trust that a controller sends, and returns the agent's revocation list.
func (s *Service) SetTrust(_ context.Context, req *agentv1.SetTrustRequest) (*agentv1.SetTrustResponse, error) {
	if s.trust == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "the host agent keeps no list of revoked certificates")
	}
	if err := checkFields(req); err != nil {
		return nil, err
	}
	if err := s.trust.apply(req.GetTrust()); err != nil {
		return nil, err
	}
	return &agentv1.SetTrustResponse{Revocations: s.trust.creds.Revocations().PEM()}, nil
}

// apply stores and applies the trust from a controller. It ignores a revocation list older than the
// agent's; the controller gets the newer list in the response.
func (t *trust) apply(told *trustv1.Trust) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if c := told.GetController(); c.GetName() != "" && c.GetAddress() != "" {
		if err := t.storeControllers(knownController{c.GetName(), c.GetAddress(), c.GetEnrol()}); err != nil {
			t.log.Warn("controller address not stored", "controller", c.GetName(), "error", err)
		}
	}

	// Apply the roots first: the revocation list may be signed under a new root.
	if len(told.GetRoots()) > 0 {
		if changed, err := t.creds.SetRoots(told.GetRoots()); err != nil {
			return err
		} else if changed {
			t.log.Info("the bundle of roots changed", "number", pki.BundleNumber(told.GetRoots()))
			select {
			case t.rootsChanged <- struct{}{}:
			default: // a signal is already pending
			}
		}
	}

	if len(told.GetRevocations()) > 0 {
		changed, err := t.creds.SetRevocations(told.GetRevocations())
		switch {
		case errors.Is(err, errdefs.ErrRefused):
			t.log.Warn("list of revoked certificates ignored", "error", err)
		case err != nil:
			return err
		case changed:
			t.log.Info("list of revoked certificates", "number", t.creds.Revocations().Number())
		}
	}

	t.received = true
	return t.applyGossipKeys(told.GetGossipKeys())
}

// applyGossipKeys stores and uses the keys, if there are any and they have changed. t.mu must be held.
func (t *trust) applyGossipKeys(keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	have, damage := gossip.ReadKeys(t.gossipKeys)
	if damage == nil && slices.EqualFunc(have, keys, bytes.Equal) {
		return nil
	}

	if err := gossip.CheckKeys(keys); err != nil {
		return err
	}
	if err := gossip.WriteKeys(t.gossipKeys, keys); err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	if damage != nil {
		t.log.Warn("damaged file replaced", "file", t.gossipKeys, "error", damage)
	} else {
		t.log.Info("the gossip keys changed")
	}

	if t.updateKeyring == nil {
		return nil
	}
	return t.updateKeyring(keys)
}

// setKeyringUpdater sets the function that applyGossipKeys calls to replace the gossip keys.
func (t *trust) setKeyringUpdater(ring func([][]byte) error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateKeyring = ring
}

// knownController is a controller that this agent has seen.
type knownController struct {
	Name    string `json:"name"`
	Address string `json:"address"` // IP:PORT of its gRPC server
	// Enrol is the IP:PORT for certificate renewal, or empty if unknown.
	Enrol string `json:"enrol,omitempty"`
}

// fetchFromControllers requests the current trust from all known controllers, and applies the first valid response.
// If none answers, the stored trust stays in force. At startup, it runs before any other call, so
// that an agent that was off first learns which certificates were revoked.
func (t *trust) fetchFromControllers(ctx context.Context) error {
	controllers, err := t.loadControllers()
	if err != nil {
		t.log.Warn("stored controller addresses not read", "error", err)
	}
	if len(controllers) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	type answer struct {
		trust *trustv1.Trust
		err   error
	}
	answers := make(chan answer, len(controllers))
	for _, c := range controllers {
		go func() {
			told, err := t.fetchFrom(ctx, c)
			answers <- answer{told, err}
		}()
	}

	for range controllers {
		a := <-answers
		if a.err == nil {
			a.err = t.apply(a.trust)
		}
		if a.err == nil {
			return nil
		}
		err = errors.Join(err, a.err)
	}
	return err
}

// fetchFrom requests the current trust from one controller.
func (t *trust) fetchFrom(ctx context.Context, c knownController) (*trustv1.Trust, error) {
	conn, err := rpc.Dial(rpc.Target{Address: c.Address, Role: pki.RoleController, Name: c.Name, Credentials: t.creds, Log: t.log})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := trustv1.NewTrustServiceClient(conn).Present(ctx, &trustv1.PresentRequest{})
	return resp.GetTrust(), err
}

func (t *trust) loadControllers() ([]knownController, error) {
	data, err := os.ReadFile(t.controllers)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var all []knownController
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	return all, err
}

// watchGossip records the controllers that appear in the gossip, until ctx ends. The gossip proves
// nothing: a controller's certificate is verified when the agent calls it.
func (t *trust) watchGossip(ctx context.Context, g gossip.Member) error {
	changed := g.Watch(ctx)
	for {
		if err := t.storeLiveControllers(g.Peers()); err != nil {
			t.log.Warn("controller addresses not stored", "error", err)
		}
		if _, more := <-changed; !more {
			return nil
		}
	}
}

// storeLiveControllers records the live controllers among peers.
func (t *trust) storeLiveControllers(peers []gossip.Peer) error {
	var all []knownController
	for _, p := range peers {
		if p.Role == pki.RoleController && p.Alive && p.Address != "" {
			all = append(all, knownController{Name: p.Name, Address: p.Address})
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.storeControllers(all...)
}

// maxKnownControllers limits the number of stored controllers, because anybody with the gossip key can claim
// to be a controller.
const maxKnownControllers = 16

// storeControllers adds controllers to the front of the stored list. t.mu must be held.
func (t *trust) storeControllers(all ...knownController) error {
	old, err := t.loadControllers()
	if err != nil {
		old = nil // overwrite an unreadable file
	}

	for _, k := range old {
		i := slices.IndexFunc(all, func(n knownController) bool { return n.Name == k.Name })
		switch {
		case i < 0:
			all = append(all, k)
		case all[i].Enrol == "":
			all[i].Enrol = k.Enrol // the gossip does not carry this address
		}
	}
	all = all[:min(len(all), maxKnownControllers)]

	isNew := func(k knownController) bool { return !slices.Contains(old, k) }
	if len(all) == len(old) && !slices.ContainsFunc(all, isNew) {
		return nil
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return durable.Write(t.controllers, data)
}
