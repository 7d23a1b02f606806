//go:build e2e

package e2e

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

// internet is the WAN of a test: web servers that count, by path, at one address.
type internet struct {
	address string
	mux     *http.ServeMux
}

// newInternet must be called before the lab starts, unless that is an image lab.
func newInternet(t *testing.T) *internet {
	t.Helper()
	mux := http.NewServeMux()
	if err := trustInternet(); err != nil {
		t.Fatal(err)
	}
	server := wan.Start(mux)
	t.Cleanup(func() {
		server.CloseClientConnections() // releases requests that wait at a barrier
		server.Close()
	})
	return &internet{strings.TrimPrefix(server.URL, "https://"), mux}
}

// trustInternet makes the agents of labs that start from now on accept the certificate.
var trustInternet = sync.OnceValue(func() error { return wan.Trust(os.TempDir()) })

// newImageLab starts a lab whose stages can each have an internet of their own.
func newImageLab(t *testing.T, o options) *lab {
	t.Helper()
	expect.NoError(t, "trust the internet", trustInternet())
	return newLab(t, o)
}

// thenTearDown returns a stage that leaves empty hosts for the next one.
func thenTearDown(stage func(*lab)) func(*lab) {
	return func(l *lab) {
		stage(l)
		l.mustDo(0, "destroy", "--all", "--confirm", "homelab")
	}
}

// serve puts a file at a path, with a strong ETag.
func (n *internet) serve(path string, content []byte) *wan.Server {
	s := wan.New(content)
	s.ETag = `"1"`
	n.mux.Handle(path, s)
	return s
}

func (n *internet) url(path string) string { return "https://" + n.address + path }

const mib = 1 << 20

// bootableImage returns a disk image that the lab boots, of bytes that no other seed gives.
func bootableImage(seed uint64, size int) []byte {
	image := make([]byte, size)
	random := rand.New(rand.NewPCG(seed, 4))
	for at := 64 << 10; at < size; at += 8 {
		binary.LittleEndian.PutUint64(image[at:], random.Uint64())
	}
	copy(image[disk.MarkerOffset:], disk.Marker)
	image[510] = 0x55
	image[511] = 0xaa
	return image
}

func sha256Of(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// specWithImages returns the lab's Spec with these images and guests instead of its own. What a
// guest does not say is that of a small VM that is in no cluster.
func (l *lab) specWithImages(images, guests doc, more ...func(doc)) string {
	l.t.Helper()
	return l.writeEditedSpec(l.spec, func(d doc) {
		d["images"] = images
		d["guests"] = guests
		delete(at(d, "defaults"), "image")
		at(d, "defaults")["memory"] = "512MiB"
		at(d, "defaults")["cpus"] = 1
		at(d, "defaults")["disk"] = "1GiB"
		at(d, "defaults", "timeouts")["unwellAfter"] = "2s"
		at(d, "defaults", "timeouts")["soak"] = "1s"
		delete(d, "k3s")

		given := 0 // those of a Spec before keep their addresses
		for name := range guests {
			if at(guests, name)["networks"] != nil {
				given++
			}
		}
		for _, name := range slices.Sorted(maps.Keys(guests)) {
			g := at(guests, name)
			if g["networks"] == nil {
				given++
				g["networks"] = []any{doc{"network": "lan", "ip": fmt.Sprintf("%s.%d/24", l.net, 100+given)}}
			}
			if g["state"] == "stopped" {
				g["onboot"] = false
			}
		}

		for _, change := range more {
			change(d)
		}
	})
}

// stoppedGuest returns the Spec of a guest that is created and not started.
func stoppedGuest(host, image string) doc {
	return doc{"host": host, "image": image, "state": "stopped"}
}

// imageDoc is one line of hlctl images -o json.
type imageDoc struct {
	Name      string `json:"name"`
	Host      string `json:"host"`
	Storage   string `json:"storage"`
	Type      string `json:"type"`
	Format    string `json:"format"`
	Bytes     *int64 `json:"bytes"`
	DoneBytes int64  `json:"doneBytes"`
	SHA256    string `json:"sha256"`
	Verified  string `json:"verified"`
	Template  *int32 `json:"template"`
}

// images returns the image files that hlctl shows, of one name.
func (l *lab) images(name string) []imageDoc {
	l.t.Helper()
	return slices.DeleteFunc(decode[[]imageDoc](l, 0, l.hlctl("images", "-o", "json")), func(d imageDoc) bool { return d.Name != name })
}

// imageFiles returns the files of an image in a host's folder for them, also hidden ones.
func (l *lab) imageFiles(host, image string) []string {
	l.t.Helper()
	entries, err := os.ReadDir(l.host(host, "var/lib/vz/template/homelab"))
	if err != nil && !os.IsNotExist(err) {
		l.t.Fatal(err)
	}
	var list []string
	for _, e := range entries {
		if strings.HasPrefix(strings.TrimPrefix(e.Name(), "."), image+"-") || strings.HasPrefix(strings.TrimPrefix(e.Name(), "."), image+".") {
			list = append(list, e.Name())
		}
	}
	return list
}

// mustHaveImage wants hosts to have exactly one whole file of an image, with that
// content and its record, and nothing half-written.
func (l *lab) mustHaveImage(image string, content []byte, hosts ...string) {
	l.t.Helper()
	for _, host := range hosts {
		files := l.imageFiles(host, image)
		if len(files) != 2 || files[1] != files[0]+".json" || strings.HasPrefix(files[0], ".") {
			l.t.Errorf("%s has of image %s: %q; one file and its record are wanted", host, image, files)
			continue
		}
		got, err := os.ReadFile(l.host(host, "var/lib/vz/template/homelab", files[0]))
		if err != nil {
			l.t.Fatalf("image on %s: os.ReadFile: %v", host, err)
		}
		if actual, want := sha256Of(got), sha256Of(content); actual != want {
			l.t.Errorf("image on %s: SHA-256 = %v, want %v", host, actual, want)
		}
	}
}

// mustHaveNoImage wants hosts to have nothing of an image.
func (l *lab) mustHaveNoImage(image string, hosts ...string) {
	l.t.Helper()
	for _, host := range hosts {
		if files := l.imageFiles(host, image); len(files) > 0 {
			l.t.Errorf("%s has of image %s: %q", host, image, files)
		}
	}
}

// mustHaveNoParts wants no host to have anything half-written or unpacked in its
// folders for images.
func (l *lab) mustHaveNoParts() {
	l.t.Helper()
	for _, pattern := range []string{"template/homelab/.*", "template/homelab/*.unpacked.*", "template/iso/.*"} {
		files, err := filepath.Glob(l.path("hosts/*/root/var/lib/vz", pattern))
		if err != nil {
			l.t.Fatal(err)
		}
		for _, file := range files {
			l.t.Errorf("%s is left", file)
		}
	}
}

// mustBeCreatedAndStopped wants guests to be made and stopped.
func (l *lab) mustBeCreatedAndStopped(names ...string) {
	l.t.Helper()
	guests := l.guests()
	for _, name := range names {
		if g := guests[name]; g.Health != "standby" || g.Power == nil || *g.Power != "stopped" {
			l.t.Errorf("%s = %+v, want it on standby and stopped", name, g)
		}
	}
}

// mustHaveNoVM wants no VM of a guest's name to be there.
func (l *lab) mustHaveNoVM(guest string) {
	l.t.Helper()
	for _, c := range l.confs() {
		if c.name == guest {
			l.t.Errorf("%s was made, as VM %s on %s", guest, c.vmid, c.host)
		}
	}
}

// writeAt writes directly into a VM's disk file.
func (l *lab) writeAt(file string, at int64, data []byte) {
	l.t.Helper()
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		l.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, at); err != nil {
		l.t.Fatal(err)
	}
}

// mustHaveServed wants a server to have sent between the two shares of an image's size.
func mustHaveServed(t *testing.T, s *wan.Server, size int, least, most float64) {
	t.Helper()
	if share := float64(s.Count()) / float64(size); share < least || share > most {
		t.Errorf("the WAN sent %.4f times the image, %.2f to %.2f times was wanted\n%s", share, least, most, describeRequests(s))
	}
}

// describeRequests returns what a server was asked for, for a failed test.
func describeRequests(s *wan.Server) string {
	var b strings.Builder
	for _, r := range s.Requests() {
		fmt.Fprintf(&b, "  %s %s Range %q If-Range %s: %d bytes\n", r.Method, r.Path, r.Range, r.IfRange, r.Sent)
	}
	return b.String()
}

// barrier blocks a server at an offset until it is released. The first request stays blocked even then, because to the server
// a host without power looks like a slow host.
type barrier struct {
	at            int64
	reached, open chan struct{}
	once, opening sync.Once
	first         <-chan struct{} // the end of its request
}

// newBarrierAt blocks the server's responses at an offset.
func newBarrierAt(s *wan.Server, at int64) *barrier {
	g := &barrier{at: at, reached: make(chan struct{}), open: make(chan struct{})}
	s.Change(func(s *wan.Server) {
		s.BeforeSend = func(offset int64, done <-chan struct{}) {
			if offset < g.at {
				return
			}
			g.once.Do(func() {
				g.first = done
				close(g.reached)
			})
			if done == g.first {
				<-done
				return
			}
			select {
			case <-g.open:
			case <-done:
			}
		}
	})
	return g
}

func (g *barrier) release() { g.opening.Do(func() { close(g.open) }) }

// await waits until a request has reached the barrier.
func (g *barrier) await(t *testing.T, a *activeRun) {
	t.Helper()
	select {
	case <-g.reached:
	case <-a.done:
		t.Fatalf("the apply ended before byte %d was asked for\n%s", g.at, a.wait())
	}
}
