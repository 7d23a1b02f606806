package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/cluster/etcdfile"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// Verify returns why this host's copy of a snapshot cannot be restored. It returns nil if the copy
// is usable, or if this host has none. name can also be its SHA-256.
func (k *Snapshots) Verify(name string) error {
	if snap := k.find(name); snap != nil && name != "" {
		_, err := k.verify(snap)
		return err
	}
	return nil
}

// AddServerSettings adds to a snapshot's description the settings that its servers had. Unreadable flags block no restore, so it adds
// none then.
func AddServerSettings(snap *homelabv1.Snapshot) {
	annotations, _ := etcdfile.ReadNodeAnnotation(snap.GetPath(), k3s.NodeArgsAnnotation)
	for _, annotation := range annotations {
		if settings, ok := k3s.ImmutableSettingsOf(annotation); ok && !slices.Contains(snap.GetServerSettings(), settings) {
			snap.ServerSettings = append(snap.ServerSettings, settings)
		}
	}
}

// verification is a result of Verify. files has the names, sizes and times of the files at that moment.
type verification struct {
	files string
	err   error
}

// VerifyCached is Verify, but it reads a snapshot again only if one of its files has changed.
func (k *Snapshots) VerifyCached(name string) error {
	snap := k.find(name)
	if snap == nil {
		return nil
	}

	var files strings.Builder
	for _, file := range []string{snap.GetPath(), k.tokenPath(snap), k.agentTokenPath(snap)} {
		if st, err := os.Stat(file); err == nil {
			fmt.Fprintln(&files, file, st.Size(), st.ModTime())
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if k.verified == nil {
		k.verified = map[string]verification{}
	}
	if k.verified[snap.GetCluster()].files != files.String() {
		k.verified[snap.GetCluster()] = verification{files: files.String(), err: k.Verify(name)}
	}
	return k.verified[snap.GetCluster()].err
}

// verify verifies a snapshot's file, and returns its tokens.
func (k *Snapshots) verify(snap *homelabv1.Snapshot) (k3s.Tokens, error) {
	_, sum, err := verifySnapshotFile(snap.GetPath())
	if err == nil && sum != snap.GetSha256() {
		err = fmt.Errorf("the SHA-256 is %s and should be %s", sum, snap.GetSha256())
	}
	if err != nil {
		return k3s.Tokens{}, errdefs.Errorf(errdefs.ErrRefused, "%s is damaged: %v", snap.GetPath(), err)
	}

	tokens, err := k.readTokens(snap)
	if err == nil {
		_, err = k3s.ParseToken(tokens.Server)
	}
	if err != nil {
		return tokens, errdefs.Errorf(errdefs.ErrRefused, "the snapshot's token cannot be read: %v", err)
	}

	if !tokens.Agent.IsZero() && caHashOfToken(tokens.Agent) == "" {
		return tokens, errdefs.Errorf(errdefs.ErrRefused, "%s is damaged; if you delete that file, a restore uses the servers' present agent token", k.agentTokenPath(snap))
	}

	ids, err := tokenIDsIn(snap.GetPath())
	switch {
	case err != nil:
		return tokens, errdefs.Errorf(errdefs.ErrRefused, "%s contains no etcd data: %v", snap.GetPath(), err)
	case len(ids) > 0 && !slices.Contains(ids, k3s.TokenID(tokens.Server)):
		return tokens, errdefs.Errorf(errdefs.ErrRefused, "the token in %s cannot decrypt the snapshot; if you ran k3s token rotate, write the new token into that file", k.tokenPath(snap))
	}
	return tokens, nil
}

// tokenIDsIn returns the ids of the tokens that encrypt the cluster's keys in a snapshot.
func tokenIDsIn(file string) ([]string, error) {
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return nil, err
	}
	defer db.Close()

	ids := map[string]bool{}
	err = db.View(func(tx *bbolt.Tx) error {
		revisions := tx.Bucket([]byte("key"))
		if revisions == nil {
			return nil
		}
		// etcd stores all writes in order. A deletion has a "t" after its 17-byte revision.
		return revisions.ForEach(func(revision, value []byte) error {
			if !bytes.Contains(value[:min(len(value), 32)], []byte(k3s.BootstrapPrefix)) {
				return nil
			}
			var kv mvccpb.KeyValue
			if err := proto.Unmarshal(value, &kv); err != nil {
				return err
			}
			if id := k3s.TokenIDOfKey(string(kv.GetKey())); len(revision) > 17 {
				delete(ids, id)
			} else if id != "" {
				ids[id] = true
			}
			return nil
		})
	})
	return slices.Collect(maps.Keys(ids)), err
}
