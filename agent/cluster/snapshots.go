package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// defaultSnapshotCount is how many snapshots of a cluster a host keeps if the request sets no number.
const defaultSnapshotCount = 10

// Snapshots stores etcd snapshots in a folder. Each snapshot has the files NAME.db, NAME.token and NAME.agent-token
// with the tokens that a restore needs, and NAME.json with its description. NAME.json is written last, and a snapshot
// without it does not count. An earlier release wrote no NAME.agent-token.
type Snapshots struct {
	Dir, Host string
	// Pull fetches a snapshot and its tokens from another host.
	Pull func(ctx context.Context, peer *agentv1.ImagePeer, req *agentv1.PullRequest) (io.ReadCloser, k3s.Tokens, error)
	mu   sync.Mutex
	// verified has the last verification of each cluster's newest snapshot, by cluster.
	verified map[string]verification
}

// store stores a snapshot, reads it back, and fills in snap's path, size and digest. It discards a
// file that is incomplete or has the wrong digest. Then it prunes older snapshots of its cluster.
func (k *Snapshots) store(snap *homelabv1.Snapshot, from io.Reader, tokens k3s.Tokens, most int) error {
	if name := snap.GetName(); !filepath.IsLocal(name) || strings.ContainsRune(name, filepath.Separator) || strings.HasPrefix(name, ".") {
		return errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid name for a snapshot", name)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if err := os.MkdirAll(k.Dir, 0o700); err != nil {
		return err
	}
	k.removeLeftovers()

	tmp, err := os.CreateTemp(k.Dir, ".tmp-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) // already renamed on success
	_, err = io.Copy(tmp, from)
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return fmt.Errorf("etcd snapshot: %w", err)
	}

	bytes, sum, err := verifySnapshotFile(tmp.Name())
	if err == nil && snap.GetSha256() != "" && snap.GetSha256() != sum {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "the SHA-256 is %s and should be %s", sum, snap.GetSha256())
	}
	if err != nil {
		return fmt.Errorf("etcd snapshot: %w", err)
	}

	snap.Path = filepath.Join(k.Dir, snap.GetName()+".db")
	snap.Bytes = bytes
	snap.Sha256 = sum
	snap.Cluster = cmp.Or(snap.GetCluster(), caHashOfToken(tokens.Server))
	about, err := protojson.MarshalOptions{Indent: "  "}.Marshal(snap)
	if err != nil {
		return err
	}

	if err := durable.Write(k.tokenPath(snap), []byte(tokens.Server.Reveal()+"\n")); err != nil {
		return err
	}
	if err := durable.Write(k.agentTokenPath(snap), []byte(tokens.Agent.Reveal()+"\n")); err != nil {
		return err
	}
	if err := os.Rename(tmp.Name(), snap.GetPath()); err != nil {
		return err
	}
	if err := durable.Write(filepath.Join(k.Dir, snap.GetName()+".json"), about); err != nil {
		return err
	}
	return k.prune(snap.GetCluster(), most)
}

// caHashOfToken returns the hash of the CA in a server token, or "". It identifies the cluster of a snapshot that names none.
func caHashOfToken(token k3s.Secret) string {
	t, _ := k3s.ParseToken(token) // a damaged token names no CA
	return t.CAHash
}

// verifySnapshotFile returns the size and SHA-256 of a snapshot file. It returns an error if the checksum
// that etcd appended does not match.
func verifySnapshotFile(file string) (bytes int64, sha string, err error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, "", err
	}
	defer f.Close()
	sum := newTrailerHasher()
	if _, err = io.Copy(sum, f); err == nil {
		err = sum.check()
	}
	return sum.n, hex.EncodeToString(sum.sumWithTrailer()), err
}

// find returns the snapshot with the given name or SHA-256, or nil if this host does not have it.
func (k *Snapshots) find(key string) *homelabv1.Snapshot {
	all, err := k.List()
	if err != nil {
		return nil
	}
	i := slices.IndexFunc(all, func(s *homelabv1.Snapshot) bool { return s.GetName() == key || s.GetSha256() == key })
	if i >= 0 {
		return all[i]
	}
	return nil
}

// get returns an intact local copy of a snapshot. It copies the snapshot from a peer if necessary.
func (k *Snapshots) get(ctx context.Context, want *homelabv1.Snapshot, peers []*agentv1.ImagePeer, most int) (*homelabv1.Snapshot, error) {
	err := errdefs.Errorf(errdefs.ErrNotFound, "snapshot %s is not on host %s, and no other host has it; %v", want.GetName(), k.Host, remediation.Snapshots.See())
	if have := k.find(want.GetSha256()); have != nil {
		if _, err = k.verify(have); err == nil {
			return have, nil
		}
	}

	if err := k.checkNameFree(want); err != nil {
		return nil, err
	}
	for _, peer := range peers {
		if peer.GetHost() == k.Host || k.Pull == nil {
			continue
		}
		copied := proto.CloneOf(want)
		copied.Host = k.Host
		if err = k.copyFrom(ctx, peer, copied, most); err == nil {
			return copied, nil
		}
		err = fmt.Errorf("copy snapshot %s from %s: %w", want.GetName(), peer.GetHost(), err)
	}
	return nil, err
}

// checkNameFree returns ErrExists if a different snapshot has the name of want.
func (k *Snapshots) checkNameFree(want *homelabv1.Snapshot) error {
	if other := k.find(want.GetName()); other != nil && other.GetSha256() != want.GetSha256() {
		return errdefs.Errorf(errdefs.ErrExists, "there is another snapshot %s on host %s; %v", want.GetName(), k.Host, remediation.Snapshots.See())
	}
	return nil
}

// Add stores a snapshot that comes from a backup. It prunes nothing.
func (k *Snapshots) Add(snap *homelabv1.Snapshot, from io.Reader, tokens k3s.Tokens) error {
	if err := k.checkNameFree(snap); err != nil {
		return err
	}
	snap.Host = k.Host
	return k.store(snap, from, tokens, math.MaxInt32)
}

func (k *Snapshots) copyFrom(ctx context.Context, peer *agentv1.ImagePeer, snap *homelabv1.Snapshot, most int) error {
	from, tokens, err := k.Pull(ctx, peer, &agentv1.PullRequest{Sha256: snap.GetSha256()})
	if err != nil {
		return err
	}
	defer from.Close()
	if caHashOfToken(tokens.Server) == "" {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the snapshot has no server token, so it cannot be restored")
	}
	return k.store(snap, from, tokens, most)
}

// Open returns the file and tokens of the snapshot with the given SHA-256, to send to another host.
// The file is nil if this host does not have the snapshot.
func (k *Snapshots) Open(sha256 string) (*os.File, k3s.Tokens, error) {
	snap := k.find(sha256)
	if snap == nil || sha256 == "" {
		return nil, k3s.Tokens{}, nil
	}
	tokens, err := k.readTokens(snap)
	if err != nil {
		return nil, tokens, err
	}
	f, err := os.Open(snap.GetPath())
	return f, tokens, err
}

// readTokens returns the tokens that a restore of the snapshot needs.
func (k *Snapshots) readTokens(snap *homelabv1.Snapshot) (k3s.Tokens, error) {
	server, err := os.ReadFile(k.tokenPath(snap))
	agent, agentErr := os.ReadFile(k.agentTokenPath(snap))
	if !os.IsNotExist(agentErr) {
		err = cmp.Or(err, agentErr)
	}
	return k3s.Tokens{Server: k3s.NewSecret(strings.TrimSpace(string(server))), Agent: k3s.NewSecret(strings.TrimSpace(string(agent)))}, err
}

func (k *Snapshots) agentTokenPath(snap *homelabv1.Snapshot) string {
	return filepath.Join(k.Dir, snap.GetName()+".agent-token")
}

func (k *Snapshots) tokenPath(snap *homelabv1.Snapshot) string {
	return filepath.Join(k.Dir, snap.GetName()+".token")
}

// List returns the snapshots, newest first. It skips a description whose data file is missing or
// has the wrong size.
func (k *Snapshots) List() ([]*homelabv1.Snapshot, error) {
	entries, err := os.ReadDir(k.Dir)
	if os.IsNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var out []*homelabv1.Snapshot
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".json")
		if !ok {
			continue
		}
		data, err := os.ReadFile(filepath.Join(k.Dir, e.Name()))
		if err != nil {
			return nil, err
		}

		one := new(homelabv1.Snapshot)
		st, statErr := os.Stat(filepath.Join(k.Dir, name+".db"))
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, one)
		described := err == nil && one.GetName() == name
		complete := statErr == nil && st.Size() == one.GetBytes()
		if !described || !complete {
			continue
		}

		one.Host = k.Host
		one.Path = filepath.Join(k.Dir, name+".db")
		if one.GetCluster() == "" {
			tokens, _ := k.readTokens(one) // an unreadable token is empty
			one.Cluster = caHashOfToken(tokens.Server)
		}
		out = append(out, one)
	}

	slices.SortFunc(out, func(a, b *homelabv1.Snapshot) int {
		return cmp.Or(b.GetAt().AsTime().Compare(a.GetAt().AsTime()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return out, nil
}

// prune deletes the oldest snapshots of a cluster beyond most, but never those that a user named. It
// deletes nothing if the newest snapshot is damaged. Only a newer snapshot of the same cluster leads
// here, so the last ones of a cluster that has ended stay.
func (k *Snapshots) prune(cluster string, most int) error {
	all, err := k.List()
	if err != nil {
		return err
	}

	if most <= 0 {
		most = defaultSnapshotCount
	}
	all = slices.DeleteFunc(all, func(s *homelabv1.Snapshot) bool { return s.GetNamed() || s.GetCluster() != cluster })
	if len(all) <= most {
		return nil
	}

	if _, sum, err := verifySnapshotFile(all[0].GetPath()); err != nil || sum != all[0].GetSha256() {
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s cannot be read back, so no older snapshot is removed", all[0].GetPath())
	}
	for _, old := range all[most:] {
		if err := k.remove(old); err != nil {
			return err
		}
	}
	return nil
}

// Delete deletes the snapshot with that name and SHA-256, if this host has it.
func (k *Snapshots) Delete(name, sha256 string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	all, err := k.List()
	if i := slices.IndexFunc(all, func(s *homelabv1.Snapshot) bool { return s.GetName() == name && s.GetSha256() == sha256 }); i >= 0 {
		return k.remove(all[i])
	}
	return err
}

// remove deletes the description first, so that a partly deleted snapshot is not listed.
func (k *Snapshots) remove(snap *homelabv1.Snapshot) error {
	for _, ext := range []string{".json", ".db", ".token", ".agent-token"} {
		if err := durable.Remove(filepath.Join(k.Dir, snap.GetName()+ext)); err != nil {
			return err
		}
	}
	return nil
}

// removeLeftovers removes the remains of interrupted snapshots: temporary files, and files without a
// description. It ignores errors.
func (k *Snapshots) removeLeftovers() {
	entries, _ := os.ReadDir(k.Dir)
	for _, e := range entries {
		ext := filepath.Ext(e.Name())
		half := strings.HasPrefix(e.Name(), ".tmp-")
		if ext == ".db" || ext == ".token" || ext == ".agent-token" {
			_, err := os.Stat(filepath.Join(k.Dir, strings.TrimSuffix(e.Name(), ext)+".json"))
			half = os.IsNotExist(err)
		}
		if half {
			_ = os.Remove(filepath.Join(k.Dir, e.Name()))
		}
	}
}

// trailerHasher hashes a stream that ends with the SHA-256 of its preceding bytes, as an etcd snapshot
// does. It buffers only the end of the stream.
type trailerHasher struct {
	n    int64
	body hash.Hash // hash of everything before end
	end  []byte    // the last bytes, which may be the checksum
}

func newTrailerHasher() *trailerHasher { return &trailerHasher{body: sha256.New()} }

func (t *trailerHasher) Write(p []byte) (int, error) {
	t.n += int64(len(p))
	t.end = append(t.end, p...)
	if over := len(t.end) - sha256.Size; over > 0 {
		_, _ = t.body.Write(t.end[:over])
		t.end = append(t.end[:0], t.end[over:]...)
	}
	return len(p), nil
}

// etcdPageBytes is the unit in which etcd's database grows. The checksum follows a whole number of pages.
const etcdPageBytes = 512

func (t *trailerHasher) check() error {
	if len(t.end) != sha256.Size || (t.n-sha256.Size)%etcdPageBytes != 0 || t.n == sha256.Size {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the snapshot is incomplete: %d bytes", t.n)
	}
	if !slices.Equal(t.body.Sum(nil), t.end) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "its SHA-256 does not match")
	}
	return nil
}

// sumWithTrailer returns the SHA-256 of the entire stream, including its checksum. It must be the last call.
func (t *trailerHasher) sumWithTrailer() []byte {
	_, _ = t.body.Write(t.end)
	return t.body.Sum(nil)
}
