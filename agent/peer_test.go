package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/agent/image"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// fleetCA issues the certificates of one fleet.
type fleetCA struct {
	t   *testing.T
	ca  *pki.CA
	dir string
}

func newFleet(t *testing.T) *fleetCA {
	t.Helper()
	ca, err := pki.NewCA("home", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	p := &fleetCA{t: t, ca: ca, dir: t.TempDir()}
	if err := ca.Write(filepath.Join(p.dir, "ca.crt"), filepath.Join(p.dir, "ca.key")); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *fleetCA) credentialsFor(role, name string) *rpc.Credentials {
	p.t.Helper()
	pair, err := p.ca.Issue(pki.Identity{Fleet: "home", Role: role, Name: name}, time.Hour, time.Now())
	if err != nil {
		p.t.Fatal(err)
	}
	base := filepath.Join(p.dir, role+"-"+name)
	if err := pair.Write(base+".crt", base+".key"); err != nil {
		p.t.Fatal(err)
	}
	c, err := rpc.LoadTLS(filepath.Join(p.dir, "ca.crt"), base+".crt", base+".key")
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

// listen serves the world's agent to other agents.
func (w *world) listen(creds *rpc.Credentials) string {
	w.t.Helper()
	srv, err := rpc.Listen(w.t.Context(), rpc.ServerConfig{Address: "127.0.0.1:0", Credentials: creds, Allow: accessRules(), Log: slog.New(slog.DiscardHandler)},
		func(r grpc.ServiceRegistrar) {
			agentv1.RegisterAgentServiceServer(r, w.svc)
			agentv1.RegisterPeerServiceServer(r, &peerService{service: w.svc})
		})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = srv.Run(ctx)
	}()
	w.t.Cleanup(func() { cancel(); <-over })
	return srv.Addr().String()
}

func TestImageIsFetchedFromAnotherAgent(t *testing.T) {
	p := newFleet(t)
	one := newWorld(t)
	two := newWorld(t)
	content := make([]byte, 3<<20)
	copy(content, imageFile())
	copy(content[1<<20:], "not a hole")
	one.writeFile("../files/noble.img", string(content))
	digest := sha256.Sum256(content)
	sum := hex.EncodeToString(digest[:])

	fetched := one.mustRun(homelabv1.Action_ACTION_FETCH)
	got := fetched.result.GetLearned().GetImage()
	if have := got.GetSha256(); have != sum {
		t.Errorf("sha256 = %v, want %v", have, sum)
	}
	if have := got.GetFormat(); have != "raw" {
		t.Errorf("format = %q, want raw", have)
	}
	if have := got.GetStorage(); have != "local" {
		t.Errorf("storage = %q, want local", have)
	}
	if got, want := fetched.result.GetText(), "from its source, not verified: the Spec gives no checksum"; !strings.HasSuffix(got, want) {
		t.Errorf("fetched text = %q, want the suffix %q", got, want)
	}
	address := one.listen(p.credentialsFor(pki.RoleAgent, "pve1"))

	two.svc.name = "pve2"
	two.svc.images.Name = "pve2"
	two.svc.images.Pull = (&peerClient{credentials: p.credentialsFor(pki.RoleAgent, "pve2"), log: slog.New(slog.DiscardHandler)}).Pull
	req := two.request(homelabv1.Action_ACTION_FETCH)
	req.Step.Host = "pve2"
	req.Wan = false
	req.Image.Sha256 = sum
	req.Image.Bytes = int64(len(content))
	req.Image.Verification = homelabv1.Verification_VERIFICATION_NO
	req.ImagePeers = []*agentv1.ImagePeer{{Host: "pve1", Address: address}}

	s, err := two.runStep(req)
	if err != nil {
		t.Fatal(err)
	}
	expect.Contains(t, s.result.GetText(), "from pve1")
	if got, want := s.calls(), []string{"image fetch"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	c := s.events[len(s.events)-1].GetCall()
	if got := c.GetArgs()[1]; got != "peer:pve1" {
		t.Errorf("args[1] = %q, want peer:pve1", got)
	}

	o, err := two.svc.Observe(t.Context(), &agentv1.ObserveRequest{ImagesRate: 1 << 20})
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := o.GetObservation().GetImages(); len(got) != 1 {
		t.Errorf("images = %v, want 1", got)
	}
	if got := o.GetObservation().GetImageParts(); len(got) != 0 {
		t.Errorf("image parts = %v, want none", got)
	}

	// Only agents may pull.
	conn, err := rpc.Dial(rpc.Target{Address: address, Role: pki.RoleAgent, Name: "pve1", Credentials: p.credentialsFor(pki.RoleController, "c"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := agentv1.NewPeerServiceClient(conn).Pull(t.Context(), &agentv1.PullRequest{Sha256: sum})
	if err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a controller may pull: %v", err)
	}
}

// countingPeer is a peer that counts its requests.
type countingPeer struct {
	asked int
	text  string
}

func (r *countingPeer) Pull(context.Context, *agentv1.ImagePeer, *agentv1.PullRequest) (image.PeerDownload, error) {
	r.asked++
	return image.PeerDownload{ReadCloser: readCloser{strings.NewReader(r.text)}, Bytes: int64(len(r.text)), Complete: true}, nil
}

type readCloser struct{ *strings.Reader }

func (readCloser) Close() error { return nil }

func TestPeerWithWrongBytesIsSkippedForTheRun(t *testing.T) {
	w := newWorld(t)
	liar := &countingPeer{text: string(imageFile())}
	w.svc.images.Pull = liar.Pull
	req := w.request(homelabv1.Action_ACTION_FETCH)
	req.Wan = false
	req.Image.Sha256 = strings.Repeat("0", 64)
	req.ImagePeers = []*agentv1.ImagePeer{{Host: "pve2", Address: "127.0.0.1:1"}}

	s, err := w.runStep(req)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Fatalf("fetch: got %v, want ErrUnavailable", err)
	}
	if liar.asked != 1 {
		t.Fatalf("liar asked = %v, want 1", liar.asked)
	}
	if !slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool {
		return strings.HasPrefix(e.GetText(), "pve2 sent data with the wrong checksum: SHA-256 ")
	}) {
		t.Errorf("it is not named: %v", s.events)
	}

	_, err = w.runStep(req)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("fetch: got %v, want ErrUnavailable", err)
	}
	if liar.asked != 1 {
		t.Errorf("liar asked = %v, want 1", liar.asked)
	}
	req.Fence.Run++
	_, err = w.runStep(req)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("fetch: got %v, want ErrUnavailable", err)
	}
	if liar.asked != 2 {
		t.Errorf("liar asked = %v, want 2", liar.asked)
	}
}

func TestImageIsPruned(t *testing.T) {
	w := newWorld(t)
	sum := w.mustRun(homelabv1.Action_ACTION_FETCH).result.GetLearned().GetImageSha256()
	req := w.request(homelabv1.Action_ACTION_FETCH)
	req.Step.Action = homelabv1.Action_ACTION_PRUNE
	req.Step.Id = "prune/pve1/noble"
	req.Image.Sha256 = sum

	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("prune: %v", err)
	}
	if !s.result.GetChanged() {
		t.Fatal("changed = false, want true")
	}
	if got, want := s.calls(), []string{"image remove"}; !slices.Equal(got, want) {
		t.Fatalf("calls = %q, want %q", got, want)
	}
	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("prune: %v", err)
	}
	if s.result.GetChanged() {
		t.Error("changed = true, want false")
	}
}

// emptyStream discards what is sent to a peer.
type emptyStream struct {
	grpc.ServerStreamingServer[agentv1.PullResponse]
	ctx  context.Context
	sent chan struct{}
}

func (s *emptyStream) Context() context.Context { return s.ctx }

func (s *emptyStream) Send(*agentv1.PullResponse) error { return nil }

// SendMsg is as slow as the peer.
func (s *emptyStream) SendMsg(any) error {
	s.sent <- struct{}{}
	return nil
}

func TestPullStopsAtAgentShutdown(t *testing.T) {
	w := newWorld(t)
	w.writeFile("../files/noble.img", strings.Repeat(string(imageFile()), 1000))
	w.mustRun(fetchStep)
	sum := sha256.Sum256([]byte(strings.Repeat(string(imageFile()), 1000)))

	s := &emptyStream{ctx: t.Context(), sent: make(chan struct{})}
	ended := make(chan error, 1)
	go func() {
		ended <- (&peerService{service: w.svc}).Pull(&agentv1.PullRequest{Sha256: hex.EncodeToString(sum[:])}, s)
	}()
	select {
	case <-s.sent:
	case err := <-ended:
		t.Fatal(err)
	}

	w.stop()
	for {
		select {
		case <-s.sent:
		case err := <-ended:
			expect.ErrorOf(t, "Pull", err, errdefs.ErrUnavailable, "the host agent is shutting down")
			return
		}
	}
}
