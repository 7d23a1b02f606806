package image

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// sidecar is the resume state of a part, stored in a file next to it. The part's first Done bytes
// are synced before the sidecar is written.
type sidecar struct {
	Name string `json:"name"`
	Type string `json:"type,omitempty"`
	// Origin is the hash of the URL that ETag belongs to. The URL itself may contain a password.
	Origin string `json:"origin,omitempty"`
	ETag   string `json:"etag,omitempty"`
	// SHA256 and SHA512 are the expected digests of the whole file, or empty if unknown.
	SHA256 string   `json:"sha256,omitempty"`
	SHA512 string   `json:"sha512,omitempty"`
	Total  int64    `json:"total,omitempty"` // size of the whole file; 0 if unknown
	Done   int64    `json:"done"`
	Sum    string   `json:"sum"`            // SHA-256 of the first Done bytes
	From   []string `json:"from,omitempty"` // the senders of those bytes
}

const (
	partSuffix    = ".part"
	sidecarSuffix = ".part.json"
	// partAge is the age at which a part counts as abandoned.
	partAge = 7 * 24 * time.Hour
)

// part is a file that is being fetched, of which the first done bytes are present. One goroutine
// appends to it. Others may read the present bytes and wait for more.
type part struct {
	path, sidecarPath  string
	name               string
	iso                bool
	want               Digests
	checkpointInterval time.Duration // how often the sidecar is written
	f                  *os.File
	h256, h512         hash.Hash // hashes of the first done bytes; h512 is nil unless it is needed

	// Only the appending goroutine uses these fields.
	origin, etag string
	from         []string
	pieces       int // number of responses that the data came from
	saved        time.Time
	saving       chan struct{} // closed when the sidecar write in progress has finished

	mu               sync.Mutex
	changed          chan struct{} // closed and replaced with each change
	done, total      int64
	restarts         int // number of restarts
	closed, complete bool
}

// partKey distinguishes parts with the same image name: by the expected digest, or else by the URL.
func partKey(src *homelabv1.ImageSource, want Digests) string {
	key := "url " + src.GetUrl()
	if want.Known() {
		key = want.String()
	}
	return hashText(key)[:16]
}

func hashText(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// openPart opens a file's part, and keeps the data of an earlier fetch if it is intact. The part
// stays registered until closePart. openPart returns ErrBusy if the part is already open, and
// errElsewhere if another host holds it on shared storage.
func (s *Store) openPart(ctx context.Context, src *homelabv1.ImageSource, want Digests, to Folder) (*part, error) {
	base := filepath.Join(to.Local, "."+src.GetName()+"-"+partKey(src, want))
	p := &part{
		path: base + partSuffix, sidecarPath: base + sidecarSuffix, name: src.GetName(), iso: isISO(src), want: want, checkpointInterval: s.checkpointInterval,
		changed: make(chan struct{}), total: src.GetBytes(), saved: time.Now(),
	}
	if !want.Known() {
		p.total = 0 // without a digest, the size may have changed
	}

	s.mu.Lock()
	if s.parts[p.path] != nil {
		s.mu.Unlock()
		return nil, errdefs.Errorf(errdefs.ErrBusy, "image %s is being fetched to storage %s already", src.GetName(), to.Storage)
	}
	s.parts[p.path] = p
	s.mu.Unlock()

	// Another host may have removed the empty folder after its own fetch failed.
	err := os.MkdirAll(to.Local, 0o755)
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(p.path, os.O_RDWR|os.O_CREATE, 0o644)
	}
	if err == nil && (!tryLock(f) || !isFileAt(f, p.path)) {
		unlockAndClose(f)
		err = errElsewhere{p.path}
	}
	if err != nil { // we do not own the file, so leave it
		s.mu.Lock()
		delete(s.parts, p.path)
		s.mu.Unlock()
		return nil, err
	}

	p.f = f
	if err := p.load(ctx); err != nil {
		s.discardPart(p)
		return nil, err
	}
	return p, nil
}

// partEnd says what becomes of a part when it is closed.
type partEnd int

const (
	partDiscarded partEnd = iota
	partResumable         // a later fetch continues it
	partComplete
)

func (s *Store) discardPart(p *part) { s.closePart(p, partDiscarded) }

func (s *Store) closePart(p *part, end partEnd) {
	p.waitForSidecar()
	if end == partDiscarded {
		_ = os.Remove(p.path)
		_ = os.Remove(p.sidecarPath)
	}
	unlockAndClose(p.f)
	s.mu.Lock()
	delete(s.parts, p.path)
	s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.complete = end == partComplete
	p.wakeReaders()
}

// load verifies the part's data against its sidecar, and truncates the part to the verified bytes.
func (p *part) load(ctx context.Context) error {
	p.resetHashes()
	side, ok := readSidecar(p.sidecarPath)
	sameFile := side.SHA256 == p.want.SHA256 && side.SHA512 == p.want.SHA512
	if !ok || side.Done <= 0 || !sameFile {
		return p.f.Truncate(0)
	}

	if err := p.hashPrefix(ctx, side.Done); err != nil {
		return err
	}
	if hex.EncodeToString(p.h256.Sum(nil)) != side.Sum {
		p.resetHashes()
		return p.f.Truncate(0)
	}

	p.done = side.Done
	p.origin = side.Origin
	p.etag = side.ETag
	p.from = side.From
	p.pieces = 1
	if p.total == 0 {
		p.total = side.Total
	}
	return p.f.Truncate(p.done)
}

// hashPrefix hashes the first n bytes.
func (p *part) hashPrefix(ctx context.Context, n int64) error {
	buf := make([]byte, burst)
	from := io.NewSectionReader(p.f, 0, n)
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		k, err := from.Read(buf)
		p.hash(buf[:k])
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (p *part) hash(b []byte) {
	_, _ = p.h256.Write(b) // a hash never returns an error
	if p.h512 != nil {
		_, _ = p.h512.Write(b)
	}
}

func (p *part) resetHashes() {
	p.h256 = sha256.New()
	p.h512 = nil
	if p.want.SHA512 != "" {
		p.h512 = sha512.New()
	}
}

func readSidecar(path string) (sidecar, bool) {
	data, err := os.ReadFile(path)
	var s sidecar
	return s, err == nil && json.Unmarshal(data, &s) == nil
}

// restart discards the part's data.
func (p *part) restart() error {
	p.waitForSidecar()
	p.resetHashes()
	p.origin = ""
	p.etag = ""
	p.from = nil
	p.pieces = 0

	p.mu.Lock()
	if p.done > 0 {
		p.restarts++
	}
	p.done = 0
	p.wakeReaders()
	p.mu.Unlock()

	_ = os.Remove(p.sidecarPath)
	return p.f.Truncate(0)
}

// wakeReaders notifies the waiting readers. p.mu must be held.
func (p *part) wakeReaders() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *part) addBytes(n int) (done int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += int64(n)
	p.wakeReaders()
	return p.done
}

func (p *part) size() (done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.done, p.total
}

func (p *part) setTotal(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total = n
}

// addSender records a sender of the part's data.
func (p *part) addSender(who string) {
	if !slices.Contains(p.from, who) {
		p.from = append(p.from, who)
	}
}

// digests returns the digests of the data so far. SHA512 is empty unless it is needed.
func (p *part) digests() Digests {
	d := Digests{SHA256: hex.EncodeToString(p.h256.Sum(nil))}
	if p.h512 != nil {
		d.SHA512 = hex.EncodeToString(p.h512.Sum(nil))
	}
	return d
}

// isResumable reports whether a later fetch can resume from the part's data.
func (p *part) isResumable() bool { return p.done > 0 && (p.want.Known() || p.etag != "") }

// checkpoint syncs the data and then writes the sidecar, in the background and at most once per p.checkpointInterval.
func (p *part) checkpoint() {
	if !p.isResumable() || time.Since(p.saved) < p.checkpointInterval {
		return
	}
	select {
	case <-p.saving:
	default:
		if p.saving != nil {
			return
		}
	}

	side := p.currentSidecar()
	saving := make(chan struct{})
	p.saved = time.Now()
	p.saving = saving
	go func() {
		defer close(saving)
		_ = p.writeSidecar(side) // on failure, a resume starts from an earlier offset
	}()
}

// waitForSidecar waits for a sidecar write in progress.
func (p *part) waitForSidecar() {
	if p.saving != nil {
		<-p.saving
	}
}

// saveSidecar writes the sidecar synchronously.
func (p *part) saveSidecar() error {
	p.waitForSidecar()
	return p.writeSidecar(p.currentSidecar())
}

func (p *part) currentSidecar() sidecar {
	side := sidecar{
		Name: p.name, Origin: p.origin, ETag: p.etag, SHA256: p.want.SHA256, SHA512: p.want.SHA512,
		Sum: hex.EncodeToString(p.h256.Sum(nil)), From: slices.Clone(p.from),
	}
	side.Done, side.Total = p.size()
	if p.iso {
		side.Type = typeISO
	}
	return side
}

func (p *part) writeSidecar(side sidecar) error {
	data, err := json.Marshal(side)
	if err != nil {
		return err
	}
	if err := p.f.Sync(); err != nil {
		return err
	}
	return durable.Write(p.sidecarPath, data)
}

// Parts lists the partly fetched image files.
func (s *Store) Parts(folders []Folder) []*homelabv1.ImagePart {
	var out []*homelabv1.ImagePart
	for _, f := range folders {
		paths, err := filepath.Glob(filepath.Join(f.Local, ".*"+partSuffix))
		if err != nil {
			continue
		}
		slices.Sort(paths)
		for _, path := range paths {
			if one := s.partAt(f, path); one != nil {
				out = append(out, one)
			}
		}
	}
	return out
}

func (s *Store) partAt(f Folder, path string) *homelabv1.ImagePart {
	s.mu.Lock()
	p := s.parts[path]
	s.mu.Unlock()

	one := &homelabv1.ImagePart{Storage: f.Storage, Type: homelabv1.ImageType_IMAGE_TYPE_DISK}
	if p != nil {
		one.Name = p.name
		one.Sha256 = p.want.SHA256
		one.Sha512 = p.want.SHA512
		one.Active = true
		one.DoneBytes, one.Bytes = p.size()
		if p.iso {
			one.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
		}
		return one
	}

	side, ok := readSidecar(strings.TrimSuffix(path, partSuffix) + sidecarSuffix)
	if !ok || side.Done == 0 {
		return nil
	}
	one.Name = side.Name
	one.Sha256 = side.SHA256
	one.Sha512 = side.SHA512
	one.DoneBytes = side.Done
	one.Bytes = side.Total
	one.Active = isLockedElsewhere(path)
	if side.Type == typeISO {
		one.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
	return one
}

// removeParts removes an image's parts that will not be resumed: those without a sidecar, and those
// older than partAge. If all is set, it removes every part that is not being fetched.
func (s *Store) removeParts(to Folder, name string, all bool) error {
	paths, err := filepath.Glob(filepath.Join(to.Local, "."+name+"*"+partSuffix))
	if err != nil {
		return err
	}

	for _, path := range paths {
		side := strings.TrimSuffix(path, partSuffix) + sidecarSuffix
		known, ok := readSidecar(side)
		if ok && known.Name != name {
			continue // another image whose name starts with this name
		}
		if !ok && !isPartOf(filepath.Base(path), name) {
			continue
		}

		st, err := os.Stat(path)
		if err != nil {
			continue
		}
		if resumable := ok && time.Since(st.ModTime()) < partAge; resumable && !all {
			continue
		}
		if err := s.removePart(path); err != nil {
			return fmt.Errorf("remove a partial download of image %s: %w", name, err)
		}
	}
	return nil
}

// removePart removes a part and its sidecar, unless this host or another host is fetching it.
func (s *Store) removePart(path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parts[path] != nil || isLockedElsewhere(path) {
		return nil
	}
	return errors.Join(durable.Remove(path), durable.Remove(strings.TrimSuffix(path, partSuffix)+sidecarSuffix))
}

// abandonedParts returns the parts with that SHA-256 that no host is fetching.
func (s *Store) abandonedParts(sha256 string, in Folder) []string {
	paths, _ := filepath.Glob(filepath.Join(in.Local, ".*"+partSuffix)) // the pattern is valid
	return slices.DeleteFunc(paths, func(path string) bool {
		s.mu.Lock()
		active := s.parts[path] != nil
		s.mu.Unlock()
		side, ok := readSidecar(strings.TrimSuffix(path, partSuffix) + sidecarSuffix)
		return active || !ok || side.SHA256 != sha256 || isLockedElsewhere(path)
	})
}

// isPartOf reports whether file is a part of exactly this image: .NAME-KEY.part, or
// .NAME.RANDOM.part that earlier releases have left.
func isPartOf(file, name string) bool {
	rest := strings.TrimSuffix(strings.TrimPrefix(file, "."+name), partSuffix)
	if rest == "" || strings.Contains(rest[1:], "-") {
		return false
	}
	withKey := rest[0] == '-' && isHexOrEmpty(rest[1:], 16)
	ofOlderAgent := rest[0] == '.' && !strings.Contains(rest[1:], ".")
	return withKey || ofOlderAgent
}
