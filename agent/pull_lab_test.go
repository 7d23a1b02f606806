package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// listen makes the lab's agents serve images to each other, as in production.
func (l *lab) listen() (addresses []string) {
	t := l.t
	t.Helper()
	ca, err := pki.NewCA("home", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	caFile := filepath.Join(l.dir, "ca.pem")
	if err := ca.Write(caFile, filepath.Join(l.dir, "ca.key")); err != nil {
		t.Fatal(err)
	}

	for _, s := range l.agents {
		cert := filepath.Join(l.dir, s.name+".pem")
		key := filepath.Join(l.dir, s.name+".key")
		pair, err := ca.Issue(pki.Identity{Role: pki.RoleAgent, Name: s.name}, time.Hour, time.Now())
		if err == nil {
			err = pair.Write(cert, key)
		}
		if err != nil {
			t.Fatal(err)
		}
		creds, err := rpc.LoadTLS(caFile, cert, key)
		if err != nil {
			t.Fatal(err)
		}

		pull := rpc.Allow{agentv1.PeerService_Pull_FullMethodName: accessRules()[agentv1.PeerService_Pull_FullMethodName]}
		server, err := rpc.Listen(t.Context(), rpc.ServerConfig{Address: "127.0.0.1:0", Credentials: creds, Allow: pull, Log: quiet},
			func(r grpc.ServiceRegistrar) { agentv1.RegisterPeerServiceServer(r, &peerService{service: s}) })
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(context.Background())
		over := make(chan error)
		go func() { over <- server.Run(ctx) }()
		t.Cleanup(func() {
			cancel()
			if err := <-over; err != nil {
				t.Error(err)
			}
		})

		s.images.Pull = (&peerClient{credentials: creds, log: quiet}).Pull
		addresses = append(addresses, server.Addr().String())
	}
	return addresses
}

// The agent pulls over mutual TLS, and does not read the image's source.
func TestAgentPullsImageFromPeer(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	file := filepath.Join(l.dir, "files", "lab.img")
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	// The image ends with a partial chunk, and its bytes vary.
	for i := range content[:1<<20] {
		content[1<<20+i] = byte(i*i>>8 + i)
	}
	content = content[:5<<20+512]
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}

	sum := sha256.Sum256(content)
	addresses := l.listen()
	known := func(r *agentv1.RunRequest) { r.Image.Sha256 = hex.EncodeToString(sum[:]) }
	l.mustRun(1, fetchStep, known)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}

	s := l.mustRun(2, fetchStep, known, func(r *agentv1.RunRequest) {
		r.Wan = false
		r.ImagePeers = []*agentv1.ImagePeer{{Host: "pve1", Address: addresses[0]}}
	})
	got := s.result.GetText()
	if want := "fetched image lab (5 MiB, raw) from pve1"; got != want {
		t.Errorf("result: text = %q, want %q", got, want)
	}

	files, _ := filepath.Glob(filepath.Join(l.dir, "hosts/pve2/root/var/lib/vz/template/homelab/*.raw"))
	if len(files) != 1 {
		t.Fatalf("files = %v, want 1", files)
	}
	copied, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if !bytes.Equal(copied, content) {
		t.Errorf("the copy has %v other bytes, want the %v of the image", len(copied), len(content))
	}
}
