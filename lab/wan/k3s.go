package wan

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
)

// The paths at which K3s serves the install script and the releases.
const (
	K3sScript   = "/k3s/install.sh"
	K3sReleases = "/k3s/releases"
)

// The files of a release.
const (
	K3sBinary    = "k3s"
	K3sImages    = "k3s-airgap-images-amd64.tar.zst"
	K3sChecksums = "sha256sum-amd64.txt"
)

// K3s serves k3s's install script and releases, laid out as on GitHub. The lab's guests reach the releases too.
type K3s struct {
	// Down refuses everybody. GuestsOnly refuses the releases to all but guests.
	Down, GuestsOnly atomic.Bool

	mu    sync.Mutex
	files map[string]*Server // by path
}

// NewK3s serves that install script, and no release yet.
func NewK3s(script []byte) *K3s { return &K3s{files: map[string]*Server{K3sScript: New(script)}} }

// Publish adds a release with its checksums.
func (k *K3s) Publish(version string, binary, images []byte) {
	list := fmt.Appendf(nil, "%x  %s\n%x  %s\n", sha256.Sum256(images), K3sImages, sha256.Sum256(binary), K3sBinary)
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, content := range map[string][]byte{K3sBinary: binary, K3sImages: images, K3sChecksums: list} {
		k.files[releasePath(version, name)] = New(content)
	}
}

func releasePath(version, name string) string {
	return K3sReleases + "/download/" + version + "/" + name
}

// File returns the server of one file of a release.
func (k *K3s) File(version, name string) *Server {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.files[releasePath(version, name)]
}

// Count returns how many bytes of all files were sent, to hosts and to guests.
func (k *K3s) Count() (bytes int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.files {
		bytes += s.Count()
	}
	return bytes
}

// ServeHTTP implements http.Handler.
func (k *K3s) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	s := k.files[r.URL.Path]
	k.mu.Unlock()
	switch guest := strings.HasPrefix(r.UserAgent(), "curl/"); {
	case k.Down.Load():
		http.Error(w, "no route", http.StatusBadGateway)
	case k.GuestsOnly.Load() && !guest && r.URL.Path != K3sScript:
		http.Error(w, "not for hosts", http.StatusForbidden)
	case s == nil:
		http.NotFound(w, r)
	default:
		s.ServeHTTP(w, r)
	}
}
