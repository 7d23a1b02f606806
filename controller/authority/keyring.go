package authority

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/pve/mark"
)

const (
	// agentsTimeout is how long each change of keys or roots waits for the agents that are
	// alive.
	agentsTimeout = 5 * time.Second
	// maxKeys bounds the keys in a ring, because interrupted rotations leave keys behind.
	maxKeys = 4
)

// keyringPurpose is the label from which the key that seals the gossip keys is derived.
const keyringPurpose = "gossip ring"

func sealKeyring(fleet mark.Key, keys [][]byte) ([]byte, error) {
	plain, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	return seal(fleet, keyringPurpose, plain)
}

func openKeyring(fleet mark.Key, sealed []byte) ([][]byte, error) {
	plain, err := unseal(fleet, keyringPurpose, sealed)
	if err != nil {
		return nil, err
	}
	var keys [][]byte
	if err := json.Unmarshal(plain, &keys); err != nil {
		return nil, fmt.Errorf("gossip keys in the store: %w", err)
	}
	return keys, gossip.CheckKeys(keys)
}

// syncKeyring adopts the gossip keys in the store, if there are any. A rotation and the watch of the store both call it.
// Without the lock, the slower of them would put an earlier step's keys back.
func (a *Authority) syncKeyring(ctx context.Context) error {
	a.keyringLock.Lock()
	defer a.keyringLock.Unlock()

	sealed, err := a.store.Trust.KeyRing(ctx)
	if err != nil || len(sealed) == 0 || a.cfg.GossipKeys == "" {
		return err
	}
	keys, err := openKeyring(a.key, sealed)
	if err != nil {
		return err
	}

	have, err := gossip.ReadKeys(a.cfg.GossipKeys)
	if err == nil && slices.EqualFunc(have, keys, bytes.Equal) {
		return nil
	}

	if err := gossip.WriteKeys(a.cfg.GossipKeys, keys); err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	a.log.Info("the gossip keys changed", "keys", len(keys))
	a.pusher.wake()
	return a.controller.SetKeys(keys)
}

// RotateGossip replaces the gossip keys with a new key, in three steps: all peers accept the new key, all send with
// it, all drop the old keys. Each step waits for the agents, and the response names the agents that missed the last
// step. An interrupted rotation is not undone, because the next one can begin from any of these states.
func (a *Authority) RotateGossip(ctx context.Context, _ *controllerv1.RotateGossipRequest) (*controllerv1.RotateGossipResponse, error) {
	a.rotationLock.Lock()
	defer a.rotationLock.Unlock()

	old, err := gossip.ReadKeys(a.cfg.GossipKeys)
	if err != nil {
		return nil, err
	}
	old = old[:min(len(old), maxKeys-1)]
	fresh := gossip.NewKey()
	acceptFresh := append(slices.Clone(old), fresh)
	sendWithFresh := append([][]byte{fresh}, old...)
	onlyFresh := [][]byte{fresh}

	var late []string
	for _, ring := range [][][]byte{acceptFresh, sendWithFresh, onlyFresh} {
		sealed, err := sealKeyring(a.key, ring)
		if err != nil {
			return nil, err
		}
		if err := a.store.Trust.PutKeyRing(ctx, sealed); err != nil {
			return nil, err
		}

		if err := a.syncKeyring(ctx); err != nil {
			return nil, err
		}
		if late, err = a.pusher.waitForAgents(ctx, agentsTimeout); err != nil {
			return nil, err
		}
	}

	a.log.Info("the gossip key was rotated", "late", late)
	return &controllerv1.RotateGossipResponse{Late: late}, nil
}
