//go:build bench

package test

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/plantest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/lab/wan"
)

// transferBytes is the size of the image that goes from host to host.
const transferBytes = 512 << 20

// source is an image as a step names it.
type source struct {
	url, sha256 string
	bytes       int64
}

// writePaddedImage writes an incompressible image into the lab's files: the bytes of begin, and then random bytes up to size.
func (b *bench) writePaddedImage(name string, begin []byte, size int64) source {
	b.t.Helper()
	path := filepath.Join(b.dir, "files", name)
	f, err := os.Create(path)
	if err != nil {
		b.t.Fatal(err)
	}
	hash := sha256.New()
	both := io.MultiWriter(f, hash)
	_, err = both.Write(begin)
	if err == nil {
		_, err = io.CopyN(both, rand.NewChaCha8([32]byte{1}), size-int64(len(begin)))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		b.t.Fatal(err)
	}
	return source{"file:" + path, hex.EncodeToString(hash.Sum(nil)), size}
}

// bootSector returns the first bytes that make a file a disk image.
func bootSector() []byte {
	b := make([]byte, 512)
	b[510] = 0x55
	b[511] = 0xaa
	return b
}

// timeFetchStep has the agent of host pveN fetch an image, and returns the time until the file
// has its name. The steps of a bench are runs of their own, in order.
func (b *bench) timeFetchStep(n int, image source, wan bool, peers ...int) time.Duration {
	b.t.Helper()
	target := b.dial("controller-1", pki.RoleAgent, b.agent(n))
	conn, err := rpc.Dial(target)
	if err != nil {
		b.t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), 5*time.Minute)
	defer cancel()

	host := fmt.Sprintf("pve%d", n)
	req := &agentv1.RunRequest{
		Fence: &homelabv1.Fence{Fleet: target.Credentials.Identity().Fleet, Epoch: 1, Run: b.runs.Add(1)},
		Step:  &homelabv1.Step{Id: "fetch/" + host + "/bench", Action: homelabv1.Action_ACTION_FETCH, Host: host},
		Image: &homelabv1.ImageSource{
			Name: "bench", Url: image.url, Sha256: image.sha256, Bytes: image.bytes, Type: homelabv1.ImageType_IMAGE_TYPE_DISK,
			Verification: homelabv1.Verification_VERIFICATION_SPEC,
		},
		ImagesStorage: "local", Wan: wan,
	}
	for _, p := range peers {
		req.ImagePeers = append(req.ImagePeers, &agentv1.ImagePeer{Host: fmt.Sprintf("pve%d", p), Address: b.agent(p)})
	}

	began := time.Now()
	stream, err := agentv1.NewAgentServiceClient(conn).Run(ctx, req)
	for err == nil {
		_, err = stream.Recv()
	}
	took := time.Since(began)
	if !errors.Is(err, io.EOF) {
		b.t.Fatalf("fetch on %s: %v", host, err)
	}
	return took
}

func (b *bench) agent(n int) string { return fmt.Sprintf("%s.%d:8400", b.net, n) }

// hostDir returns a folder of host pveN.
func (b *bench) hostDir(n int, path string) string {
	return filepath.Join(b.dir, fmt.Sprintf("hosts/pve%d/root", n), path)
}

// removeImages removes the images of host pveN.
func (b *bench) removeImages(n int) {
	b.t.Helper()
	if err := os.RemoveAll(b.hostDir(n, "var/lib/vz/template/homelab")); err != nil {
		b.t.Fatal(err)
	}
}

// The transfer of an image between hosts, compared with a minimal copy between two processes.
func TestBenchImageTransfer(t *testing.T) {
	b := newBench(t, "--hosts", "2")
	image := b.writePaddedImage("bench.img", bootSector(), transferBytes)
	b.timeFetchStep(1, image, true)

	// Each copy begins with a sync, so that it does not pay for the deletion of the one before.
	betweenAgents := func() time.Duration {
		defer b.removeImages(2)
		syscall.Sync()
		return b.timeFetchStep(2, image, false, 1)
	}
	plain := func() time.Duration {
		syscall.Sync()
		return b.timePlainCopy(image)
	}

	// The first copies warm the caches up, and do not count.
	sender, _ := b.agentOf("pve1")
	receiver, _ := b.agentOf("pve2")
	peaks := watchAnon(t, sender, receiver)
	betweenAgents()
	peak := peaks()
	plain()
	plantest.Report("anonymous memory while an image is copied: at most %d MB at the sender, %d MB at the receiver", peak[0]/megabyte, peak[1]/megabyte)

	plantest.Comparison{
		What:      "an image of 512 MiB from host to host, against io.Copy over the same TLS, hashed and synced",
		Subject:   betweenAgents,
		Reference: plain,
		Bound:     1 / 0.8, // 80 % of the speed
		Lead:      5,
	}.Run(t)
}

// timePlainCopy returns the time that two processes need.
func (b *bench) timePlainCopy(image source) time.Duration {
	b.t.Helper()
	self, err := os.Executable()
	if err != nil {
		b.t.Fatal(err)
	}
	program := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(b.t.Context(), self, append(args, "--dir", b.dir)...)
		cmd.Args[0] = "hl-copy"
		cmd.Stderr = os.Stderr
		return cmd
	}

	send := program("send", "--file", strings.TrimPrefix(image.url, "file:"))
	out, err := send.StdoutPipe()
	if err == nil {
		err = send.Start()
	}
	if err != nil {
		b.t.Fatal(err)
	}
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		b.t.Fatal(err)
	}

	to := b.hostDir(2, "var/lib/vz/copied.img")
	text, err := program("receive", "--file", to, "--from", strings.TrimSpace(address)).Output()
	if err := errors.Join(err, send.Wait(), os.Remove(to)); err != nil {
		b.t.Fatal(err)
	}

	var ns int64
	var sum string
	if _, err := fmt.Sscan(string(text), &ns, &sum); err != nil || sum != image.sha256 {
		b.t.Fatalf("hl-copy printed %q (%v), want a time and the SHA-256 %s", text, err, image.sha256)
	}
	return time.Duration(ns)
}

// watchAnon samples the anonymous memory of processes. The returned function stops sampling and returns each peak.
func watchAnon(t *testing.T, pids ...int) func() []int64 {
	t.Helper()
	peak := make([]int64, len(pids))
	var over atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !over.Load() {
			for i, pid := range pids {
				peak[i] = max(peak[i], plantest.ProcessBytes(t, pid, "RssAnon"))
			}
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return func() []int64 { over.Store(true); <-done; return peak }
}

// serveWAN starts the server for image downloads, and returns its address.
func serveWAN(t *testing.T, s *wan.Server) string {
	t.Helper()
	web := httptest.NewServer(s)
	t.Cleanup(web.Close)
	return web.URL + "/bench.img"
}

// imageSpec writes the lab's Spec with another image and other guests: each on a host,
// made and not started.
func (b *bench) imageSpec(image source, hosts ...int) {
	b.t.Helper()
	text, _, ok := strings.Cut(readFile(b.t, b.spec), "\nguests:\n")
	if !ok {
		b.t.Fatalf("the lab's Spec has no guests:\n%s", text)
	}
	for key, value := range map[string]string{"url": image.url, "sha256": image.sha256} {
		text = regexp.MustCompile("(?m)^    "+key+": .*$").ReplaceAllLiteralString(text, "    "+key+": "+value)
	}
	text = strings.Replace(text, "  memory: 4GiB\n  disk: 8GiB\n", "  memory: 1GiB\n  disk: 1GiB\n  state: stopped\n  clone: off\n", 1)
	text += "\nguests:\n"
	for i, host := range hosts {
		text += fmt.Sprintf("  g%d: {host: pve%d, vmid: %d, networks: [{network: lan, ip: %s.%d/24}]}\n", i+1, host, 201+i, b.net, 101+i)
	}
	b.spec = filepath.Join(b.dir, "images.yaml")
	if err := os.WriteFile(b.spec, []byte(text), 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// Five hosts get an image of 512 MiB, which is downloaded from its source only once.
func TestBenchImageOnce(t *testing.T) {
	b := newBench(t, "--hosts", "5")
	content := wan.Synthetic{Seed: 2, Size: transferBytes}
	server := wan.FromReader(content, content.Size)
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(content, 0, content.Size)); err != nil {
		t.Fatal(err)
	}
	b.imageSpec(source{url: serveWAN(t, server), sha256: hex.EncodeToString(hash.Sum(nil))}, 1, 2, 3, 4, 5)
	took, readers := b.timeFetches()
	times := float64(server.Count()) / float64(content.Size)
	b.figure(server.Count() == content.Size, "an image of 512 MiB on 5 hosts, wan bytes / image size: %.2f (bound 1.00); %.1f s until the last has it, %d of 4 got all of it from the one that read the source",
		times, took.Seconds(), readers)
}

// timeFetches applies, and returns the time that the longest fetch took and how many
// hosts got the image from no other than the host that read the source.
func (b *bench) timeFetches() (longest time.Duration, fromReader int) {
	b.t.Helper()
	_, out := b.run(0, "hlctl", "--config", filepath.Join(b.dir, "hlctl.yaml"), "apply", "-f", b.spec, "--yes", "-o", "json")
	reader := ""
	from := []string(nil)
	for line := range strings.Lines(out) {
		var e struct {
			Kind, Step, Host, Text string
			Seconds                float64
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			b.t.Fatal(err)
		}
		if e.Kind != "step-done" || !strings.HasPrefix(e.Step, "fetch/") {
			continue
		}

		longest = max(longest, time.Duration(e.Seconds*float64(time.Second)))
		_, who, _ := strings.Cut(e.Text, ") from ")
		if who == "its source" {
			reader = e.Host
		}
		from = append(from, who)
	}

	for _, who := range from {
		if who == reader {
			fromReader++
		}
	}
	return longest, fromReader
}
