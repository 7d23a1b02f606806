// Package image stores verified disk images and ISO files on a host. It fetches them from local
// files and disks, over HTTP and from other hosts, verifies them, and records their digests next to them.
// Other packages decide which image a guest needs, and when. The files of k3s's releases come the
// same way (see Releases).
//
// A file is stored as published and named by its digest, in template/homelab of a directory storage
// (template/iso for an ISO file). A compressed image is unpacked next to it.
//
// A transfer writes a part (.NAME-KEY.part), and a sidecar with the number of synced bytes and
// their hash. After a crash, the transfer resumes only if those bytes still have that hash. Other
// agents can read the part while it grows. The part gets its final name only when this host has
// hashed the whole file and found the expected digest. Until then, no claim from a server or
// another agent is trusted. A download from a server is resumed only with a checksum or a strong
// ETag, because nothing else proves that the file is unchanged.
//
// Wrong data from other agents is discarded. If it came from a single agent, that agent is not
// asked again in this run. A redirect from https to http is followed only if a digest verifies the
// content.
package image

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/homeiac/homelab/internal/sys/durable"
)

// Folder is the folder that holds one storage's images.
type Folder struct {
	// Storage is the storage's id.
	Storage string
	// Host is the folder's path on the host. Local is that path with the host's root prepended.
	Host, Local string

	isoHost, isoLocal string // the same two paths for the ISO folder
}

// FolderOf returns the image folder on a directory storage. It is our own folder, which Proxmox
// does not list and nothing else cleans. isoFolder is the storage's ISO folder, or empty for
// Proxmox's default.
func FolderOf(root, storage, storagePath, isoFolder string) Folder {
	host := filepath.Join("/", storagePath, "template", "homelab")
	iso := cmp.Or(isoFolder, filepath.Join("/", storagePath, "template", "iso"))
	return Folder{Storage: storage, Host: host, Local: filepath.Join(root, host), isoHost: iso, isoLocal: filepath.Join(root, iso)}
}

// completeFilesFolder returns the folder for complete files. ISO files go where Proxmox looks for them.
func (f Folder) completeFilesFolder(iso bool) Folder {
	if !iso {
		return f
	}
	f.Host = f.isoHost
	f.Local = f.isoLocal
	return f
}

// Store fetches images and serves them to other hosts. It is safe for concurrent use.
type Store struct {
	// Received is called with the number of bytes received, and whether they came from the image's
	// source rather than a peer. Set it before the first fetch. It may be nil.
	Received func(bytes int, origin bool)

	files              Roots
	client             *http.Client
	stallTimeout       time.Duration // how long a sender may send nothing
	checkpointInterval time.Duration // how often a part's progress is saved
	// peerStartTimeout is how long to retry peers that have no data yet. peerIdleTimeout is how long to retry peers
	// that sent some data and then ran out. retryInterval is the pause between attempts.
	peerStartTimeout, peerIdleTimeout, retryInterval time.Duration
	// stalledPartTimeout is how long a part that has stopped growing is still served. Without this limit, two
	// hosts could wait for each other.
	stalledPartTimeout time.Duration
	sending, receiving *rate.Limiter

	createdAt time.Time // older files were written by an earlier process
	tag       string    // names our unpacked copies, because other hosts may share the folder

	mu       sync.Mutex
	parts    map[string]*part // by path
	unpacked map[string]*unpackedCopy
	using    map[string]int // number of pulls and unpackings that read each complete file, by path
	pulls    int
}

// New returns a Store that reads file: URLs only below the given roots.
func New(files Roots) *Store {
	tag := make([]byte, 4)
	_, _ = rand.Read(tag) // crypto/rand.Read never fails
	return &Store{
		files: files, client: newClient(), createdAt: time.Now(), tag: hex.EncodeToString(tag), stallTimeout: time.Minute, checkpointInterval: time.Second, peerStartTimeout: 5 * time.Second, peerIdleTimeout: 2 * time.Second, retryInterval: 300 * time.Millisecond,
		stalledPartTimeout: 5 * time.Second,
		sending:            newLimiter(), receiving: newLimiter(),
		parts: make(map[string]*part), unpacked: make(map[string]*unpackedCopy), using: make(map[string]int),
	}
}

// Image is a verified image file on this host.
type Image struct {
	// Path is the file's path on the host.
	Path string
	// Volume is the Proxmox volume id of an ISO file (local:iso/x.iso), and empty otherwise.
	Volume string
	// Record is the file's stored metadata.
	Record Record

	local string // Path with the host's root prepended
	in    Folder // the folder that holds the record
}

var nameRE = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// ownFileName matches the file names in our folder: NAME-DIGEST.FORMAT, and
// NAME-DIGEST.unpacked.TAG.FORMAT for an unpacked copy.
var ownFileName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*-[0-9a-f]{12}(\.[a-z0-9]+)+$`)

const unpackedMark = ".unpacked."

// sweep removes what a killed agent left: unused unpacked copies, files without a record, and
// partly written records.
func (s *Store) sweep(f Folder) {
	_ = durable.RemoveTemp(f.Local, s.createdAt) // the next sweep tries again
	entries, err := os.ReadDir(f.Local)
	if err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		path := filepath.Join(f.Local, e.Name())
		isImage := ownFileName.MatchString(e.Name()) && !strings.HasSuffix(e.Name(), recordSuffix)
		inUse := s.unpacked[path] != nil || s.using[path] > 0
		if isImage && !inUse && isAbandoned(path) {
			_ = os.Remove(path) // the next sweep tries again
		}
	}
}

// isAbandoned reports whether a file is an unpacked copy that no other process has locked, or an image without a record.
func isAbandoned(path string) bool {
	if strings.Contains(filepath.Base(path), unpackedMark) {
		return !isLockedElsewhere(path)
	}
	_, err := os.Lstat(path + recordSuffix)
	return os.IsNotExist(err)
}
