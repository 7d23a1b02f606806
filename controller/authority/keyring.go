package authority

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/mark"
)

const (
	// agentsTimeout is how long each change of keys or roots waits for the agents that are
	// alive.
	agentsTimeout = 5 * time.Second
	// maxKeys bounds the keys in a ring; interrupted rotations leave some.
	maxKeys = 4
)

// seal encrypts a value for the store with a key derived from the fleet's key, so that access
// to the store alone lets nobody in.
func seal(fleet mark.Key, purpose string, plain []byte) ([]byte, error) {
	aead, err := sealer(fleet, purpose)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, aead.NonceSize())
	_, _ = rand.Read(nonce) // does not fail since Go 1.24
	return aead.Seal(nonce, nonce, plain, nil), nil
}

func unseal(fleet mark.Key, purpose string, sealed []byte) ([]byte, error) {
	aead, err := sealer(fleet, purpose)
	if err != nil {
		return nil, err
	}
	if len(sealed) < aead.NonceSize() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s in the store: truncated", purpose)
	}
	plain, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], nil)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s in the store: not encrypted with this fleet's key", purpose)
	}
	return plain, nil
}

func sealer(fleet mark.Key, purpose string) (cipher.AEAD, error) {
	block, err := aes.NewCipher(fleet.Derive(purpose))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// keyringPurpose derives the key that seals the gossip keys.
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

// syncKeyring adopts the gossip keys in the store, if there are any.
func (a *Authority) syncKeyring(ctx context.Context) error {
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

// RotateGossip replaces the gossip keys by a new one, in three steps: all receive with the new
// key too, all send with it, nobody receives with another. Each step waits for the agents; the
// response names those that did not take the last one in time. A rotation that was interrupted
// is not undone: the next one begins from any of these states.
func (a *Authority) RotateGossip(ctx context.Context, _ *controllerv1.RotateGossipRequest) (*controllerv1.RotateGossipResponse, error) {
	a.keyringLock.Lock()
	defer a.keyringLock.Unlock()
	old, err := gossip.ReadKeys(a.cfg.GossipKeys)
	if err != nil {
		return nil, err
	}
	old = old[:min(len(old), maxKeys-1)]
	fresh := gossip.NewKey()
	var late []string
	for _, ring := range [][][]byte{append(slices.Clone(old), fresh), append([][]byte{fresh}, old...), {fresh}} {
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
		if late, err = a.pusher.await(ctx, agentsTimeout); err != nil {
			return nil, err
		}
	}
	a.log.Info("the gossip key was rotated", "late", late)
	return &controllerv1.RotateGossipResponse{Late: late}, nil
}
