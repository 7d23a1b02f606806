// Package backup reads and writes backups of a fleet, and implements their destinations: folders, S3 and agents.
//
// A backup is a tar archive inside an age file. Its X25519 identity is derived from the fleet key, and the recipient
// is stored nowhere. So the fleet key is needed to read a backup, or to write one that Read accepts. Package
// controller/backups decides when a backup is written, and where it goes.
package backup

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/encoding/protojson"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Version is the version of the format. It rises with store.Format, and when the last release would misread a file.
const Version = 1

// The entries of the archive, in order.
const (
	headerEntry   = "contents.json"
	recordsEntry  = "records.json"
	snapshotEntry = "etcd-snapshot.db"
)

// snapshotEntryName returns the entry of the etcd snapshot with an index.
func snapshotEntryName(index int) string {
	if index == 0 {
		return snapshotEntry
	}
	return fmt.Sprintf("etcd-snapshot-%d.db", index+1)
}

// Contents is everything in a backup except the data of the etcd snapshots.
type Contents struct {
	// Version is the version of the format. Write sets it.
	Version int    `json:"version"`
	Fleet   string `json:"fleet"`
	// Controller is the name of the controller that wrote the backup.
	Controller string    `json:"controller"`
	Written    time.Time `json:"written"`
	// Roots is the bundle of trusted roots, Revocations the list of revoked certificates, and IssuingCAs the
	// certificates of all controllers' issuing CAs. All are PEM.
	Roots       []byte `json:"roots"`
	Revocations []byte `json:"revocations,omitempty"`
	IssuingCAs  []byte `json:"issuingCAs,omitempty"`
	// GossipKeys are the keys of the gossip. The first one encrypts.
	GossipKeys [][]byte `json:"gossipKeys"`
	// Agents has the IP:PORT of each host's agent, by the host's name.
	Agents map[string]string `json:"agents"`
	// Spec is the default Spec.
	Spec Spec `json:"spec"`
	// SpecNames are the names of all Specs, whose texts are in Records. The backups of earlier releases lack it.
	SpecNames []string `json:"specNames,omitempty"`
	// Settings are those of the controller that wrote the backup. The backups of earlier releases lack it.
	Settings *Settings `json:"settings,omitempty"`
	// NotifyIDs are the ids of the notification URLs in Records. The backups of earlier releases lack it.
	NotifyIDs []string `json:"notifyIDs,omitempty"`
	// Records are the keys and values of the controller's store.
	Records map[string][]byte `json:"-"`
	// Snapshot describes the first etcd snapshot, and is nil if the backup has none. Tokens belong to it.
	Snapshot *homelabv1.Snapshot `json:"-"`
	Tokens   k3s.Tokens          `json:"-"`
	// More are the snapshots of further clusters.
	More []Snapshot `json:"-"`
}

// Snapshot describes an etcd snapshot, and has its tokens.
type Snapshot struct {
	*homelabv1.Snapshot
	Tokens k3s.Tokens
}

// Snapshots returns all etcd snapshots, in the order of the file.
func (c *Contents) Snapshots() []Snapshot {
	if c.Snapshot == nil {
		return nil
	}
	return append([]Snapshot{{c.Snapshot, c.Tokens}}, c.More...)
}

// AddSnapshot appends an etcd snapshot.
func (c *Contents) AddSnapshot(s Snapshot) {
	if c.Snapshot == nil {
		c.Snapshot = s.Snapshot
		c.Tokens = s.Tokens
		return
	}
	c.More = append(c.More, s)
}

// SnapshotError says which snapshot could not be written into a backup.
type SnapshotError struct {
	Index int
	Err   error
}

func (e *SnapshotError) Error() string { return e.Err.Error() }
func (e *SnapshotError) Unwrap() error { return e.Err }

// Spec is an applied Spec, with its files inlined.
type Spec struct {
	// Name is the name of its file.
	Name string `json:"name"`
	Text []byte `json:"text"`
}

// header is the first entry of the archive.
type header struct {
	Contents
	snapshotHeader
	MoreJSON []snapshotHeader `json:"moreSnapshots,omitempty"`
}

type snapshotHeader struct {
	SnapshotJSON   json.RawMessage `json:"snapshot,omitempty"`
	TokenText      string          `json:"token,omitempty"`
	AgentTokenText string          `json:"agentToken,omitempty"`
}

// Write writes a backup. snapshots supply the data of c.Snapshots. Write returns a SnapshotError if one does not have
// the described size and SHA-256. After an error, the caller must discard the output.
func Write(w io.Writer, key mark.Key, c Contents, snapshots ...io.Reader) error {
	id, err := AgeIdentity(key)
	if err != nil {
		return err
	}

	c.Version = Version
	h := header{Contents: c}
	for i, snap := range c.Snapshots() {
		one := snapshotHeader{TokenText: snap.Tokens.Server.Reveal(), AgentTokenText: snap.Tokens.Agent.Reveal()}
		if one.SnapshotJSON, err = protojson.Marshal(snap.Snapshot); err != nil {
			return err
		}
		if i == 0 {
			h.snapshotHeader = one
		} else {
			h.MoreJSON = append(h.MoreJSON, one)
		}
	}

	sealed, err := age.Encrypt(w, id.Recipient())
	if err != nil {
		return err
	}
	archive := tar.NewWriter(sealed)
	if err := writeJSON(archive, headerEntry, h); err != nil {
		return err
	}
	if err := writeJSON(archive, recordsEntry, c.Records); err != nil {
		return err
	}

	for i, snap := range c.Snapshots() {
		if err := archive.WriteHeader(&tar.Header{Name: snapshotEntryName(i), Mode: 0o600, Size: snap.GetBytes()}); err != nil {
			return err
		}
		if err := copySnapshot(archive, snapshots[i], snap.Snapshot); err != nil {
			return &SnapshotError{i, err}
		}
	}

	if err := archive.Close(); err != nil {
		return err
	}
	return sealed.Close()
}

func writeJSON[T any](archive *tar.Writer, name string, value T) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
		return err
	}
	_, err = archive.Write(data)
	return err
}

func copySnapshot(to io.Writer, from io.Reader, snap *homelabv1.Snapshot) error {
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, sum), from); err != nil {
		return fmt.Errorf("etcd snapshot %s: %w", snap.GetName(), err)
	}
	if hex.EncodeToString(sum.Sum(nil)) != snap.GetSha256() {
		return fmt.Errorf("etcd snapshot %s does not match its SHA-256", snap.GetName())
	}
	return nil
}

// Read verifies a whole backup, and returns its contents. It writes the data of each etcd snapshot to the writer with its
// index, if there is one; after an error, the caller must discard that data. Read returns ErrDenied for a file that was made with
// another key, ErrInvalid for a damaged one, and ErrUnsupported for a newer format. It passes on the errors of r.
func Read(r io.Reader, key mark.Key, snapshots ...io.Writer) (Contents, error) {
	in, err := openBackup(r, key)
	if err != nil {
		return Contents{}, err
	}
	c := in.contents
	if err := readJSON(in.archive, recordsEntry, &c.Records); err != nil {
		return Contents{}, in.wrapReadError(err)
	}

	for i, snap := range c.Snapshots() {
		out := &failureWriter{to: io.Discard}
		if i < len(snapshots) && snapshots[i] != nil {
			out.to = snapshots[i]
		}
		if err = skipToEntry(in.archive, snapshotEntryName(i)); err == nil {
			err = copySnapshot(out, in.archive, snap.Snapshot)
		}
		if out.err != nil {
			return Contents{}, out.err
		}
		if err != nil {
			return Contents{}, in.wrapReadError(err)
		}
	}

	if _, err := io.Copy(io.Discard, in.plain); err != nil { // age detects a missing end only there
		return Contents{}, in.wrapReadError(err)
	}
	return c, nil
}

// Peek returns the contents without Records. It reads and verifies only the beginning of the file.
func Peek(r io.Reader, key mark.Key) (Contents, error) {
	in, err := openBackup(r, key)
	if err != nil {
		return Contents{}, err
	}
	return in.contents, nil
}

// backupReader is a backup whose first entry was read.
type backupReader struct {
	source   failureReader
	plain    io.Reader
	archive  *tar.Reader
	contents Contents
}

func openBackup(r io.Reader, key mark.Key) (*backupReader, error) {
	id, err := AgeIdentity(key)
	if err != nil {
		return nil, err
	}

	in := &backupReader{source: failureReader{from: r}}
	in.plain, err = age.Decrypt(&in.source, id)
	if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
		return nil, errdefs.Errorf(errdefs.ErrDenied, "cannot decrypt the backup with this fleet key: it belongs to another fleet, or is damaged")
	}
	if err != nil {
		return nil, in.wrapReadError(errors.New("invalid file header"))
	}

	in.archive = tar.NewReader(in.plain)
	var h header
	err = readJSON(in.archive, headerEntry, &h)
	if h.Version > Version {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "the backup was written by a newer version of homelab (format %d); use that version", h.Version)
	}

	for _, one := range append([]snapshotHeader{h.snapshotHeader}, h.MoreJSON...) {
		if err == nil && one.SnapshotJSON != nil {
			snap := Snapshot{new(homelabv1.Snapshot), k3s.Tokens{Server: k3s.NewSecret(one.TokenText), Agent: k3s.NewSecret(one.AgentTokenText)}}
			err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(one.SnapshotJSON, snap.Snapshot)
			h.AddSnapshot(snap)
		}
	}
	if err != nil {
		return nil, in.wrapReadError(err)
	}

	in.contents = h.Contents
	return in, nil
}

// wrapReadError blames the file for an error, unless its source has failed.
func (in *backupReader) wrapReadError(err error) error {
	if in.source.err != nil {
		return in.source.err
	}
	return errdefs.Errorf(errdefs.ErrInvalid, "the backup is damaged or incomplete: %v", err)
}

// skipToEntry skips to an entry. Later versions may add entries.
func skipToEntry(archive *tar.Reader, name string) error {
	for {
		h, err := archive.Next()
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if h.Name == name {
			return nil
		}
	}
}

func readJSON[T any](archive *tar.Reader, name string, into *T) error {
	if err := skipToEntry(archive, name); err != nil {
		return err
	}
	return json.NewDecoder(archive).Decode(into)
}

// failureReader remembers the error of its source.
type failureReader struct {
	from io.Reader
	err  error
}

func (r *failureReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// failureWriter remembers the error of its destination.
type failureWriter struct {
	to  io.Writer
	err error
}

func (w *failureWriter) Write(p []byte) (n int, err error) {
	n, w.err = w.to.Write(p)
	return n, w.err
}
