package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// recordingController is a controller that lists the certificates of its callers, as the real one does.
type recordingController struct {
	*clitest.Fake
	seen []*controllerv1.CertificateStatus
}

func (c *recordingController) Version(ctx context.Context, req *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	p, _ := peer.FromContext(ctx)
	c.Mu.Lock()
	c.seen = append(c.seen, &controllerv1.CertificateStatus{Serial: pki.Serial(rpc.CertificateOf(p))})
	c.Mu.Unlock()
	return c.Fake.Version(ctx, req)
}

func (c *recordingController) Trust(context.Context, *controllerv1.TrustRequest) (*controllerv1.TrustResponse, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return &controllerv1.TrustResponse{Certificates: c.seen}, nil
}

// newRigWithRootKey returns a rig that has the root key beside the configuration.
func newRigWithRootKey(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.Configure(r.Serve("controller", &recordingController{Fake: r.Fake}))
	if err := r.CA.Write(r.Path("root-ca.pem"), r.Path("root-ca.key")); err != nil {
		t.Fatal(err)
	}
	return r
}

func contentOf(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestAccessFolderWorksWhereverItIsUnpacked(t *testing.T) {
	r := newRigWithRootKey(t)
	var err error
	if r.Revoked, err = r.CA.SignRevocations(3, map[string]time.Time{"abc": time.Now()}, time.Now()); err != nil {
		t.Fatal(err)
	}
	rootKey := contentOf(t, r.Path("root-ca.key"))

	clitest.Succeeds(t, r.Run("trust", "add", "ci"), "viewer@ci can view and plan until", "hlctl --config ci/hlctl.yaml status", "hlctl trust revoke viewer@ci")
	moved := filepath.Join(t.TempDir(), "elsewhere")
	if err := os.Rename(r.Path("ci"), moved); err != nil {
		t.Fatal(err)
	}

	files, _ := filepath.Glob(filepath.Join(moved, "*"))
	if len(files) != 6 {
		t.Errorf("want .gitignore, the configuration, roots, revocations, certificate and key: %s", files)
	}
	for _, file := range append(files, moved) {
		info, err := os.Stat(file)
		if err != nil {
			t.Fatalf("Stat: %v", err)
		}
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("mode of %s = %v, want access only for the owner", file, info.Mode())
		}
		if file != moved && strings.Contains(contentOf(t, file), rootKey) {
			t.Errorf("%s has the root's key", file)
		}
	}

	config := filepath.Join(moved, "hlctl.yaml")
	clitest.Succeeds(t, r.Run("--config", config, "version"), "controller-1")
	clitest.Fails(t, r.Run("--config", config, "pause"), "viewer@ci may not", "hlctl trust add ci --role admin")
}

func TestAccessHasItsRoleAndLifetime(t *testing.T) {
	r := newRigWithRootKey(t)
	got := r.Run("trust", "add", "kim", "--role", "admin", "--valid", "10m", "--out", t.TempDir(), "-o", "json")
	var doc struct {
		Config, Revoke string
		NotAfter       time.Time
	}
	clitest.Decode(t, got, &doc)

	if want := "admin@kim"; doc.Revoke != want {
		t.Errorf("revoke = %q, want %q", doc.Revoke, want)
	}
	if got, want := time.Until(doc.NotAfter).Round(time.Minute), 10*time.Minute; got != want {
		t.Errorf("lifetime = %v, want %v", got, want)
	}
	clitest.Wants(t, r.Run("--config", doc.Config, "trust"), 0, "warning: the certificate of admin@kim expires on", "hlctl trust add kim --role admin")
}

func TestRefusedAccessLeavesNoFiles(t *testing.T) {
	r := newRigWithRootKey(t)
	other, err := pki.NewCA("homelab", time.Hour, time.Now())
	if err == nil {
		err = other.Write(r.Path("other.pem"), r.Path("other.key"))
	}
	if err != nil {
		t.Fatal(err)
	}

	for args, want := range map[string]string{
		"ci --out .":             "is not empty",
		"ci --out admin.key":     "nothing was written",
		"../ci":                  "letters, digits",
		"ci --role agent":        "choose admin or viewer",
		"ci --valid 90":          "such as 12h or 90d",
		"ci --valid 0d":          "such as 12h or 90d",
		"ci --valid 999999d":     "such as 12h or 90d",
		"laptop --role admin":    "admin@laptop is your own identity",
		"ci --root-key gone.key": "where you ran hlctl init",
		"ci --root-key other.key --root-cert other.pem": "does not trust the root",
	} {
		clitest.Fails(t, r.Run(strings.Fields("trust add "+args)...), want)
	}

	r.Configure("127.0.0.1:1")
	clitest.Fails(t, r.Run("trust", "add", "ci"), "no access was given: no controller responds")
	if _, err := os.Stat(r.Path("ci")); !os.IsNotExist(err) {
		t.Errorf("the folder is there: %v", err)
	}
}

func TestRenewingForAnotherNameKeepsTheOwnersKey(t *testing.T) {
	r := newRigWithRootKey(t)
	own := func() string { return contentOf(t, r.Path("admin.key")) + contentOf(t, r.Path("admin.pem")) }
	before := own()
	clitest.Wants(t, r.Run("trust", "renew", "--name", "ci", "--role", "viewer"), 0, "You are still admin@laptop", "hlctl --config ci/hlctl.yaml status")

	// A viewer cannot see whether the controller has a record, so only the serial number is sure to work.
	got := r.Run("--context", "viewer", "trust", "renew", "--name", "wall", "--role", "viewer")
	clitest.Succeeds(t, got)
	clitest.Lacks(t, got.Out, "revoke viewer@")

	if err := os.Remove(r.Path("ca.pem")); err != nil {
		t.Fatal(err)
	}
	clitest.Fails(t, r.Run("trust", "renew", "--name", "kim"), "ca.pem")
	if own() != before {
		t.Error("the owner's files changed")
	}
}
