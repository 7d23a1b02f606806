package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

func TestRotationReplacesTheRoot(t *testing.T) {
	r := newRig(t)
	c := r.SetUpRotation("")
	old := r.CA.Certificate()
	// Signed under the old root until that root is removed.
	var err error
	if r.Revoked, err = r.CA.SignRevocations(3, map[string]time.Time{"abc": time.Now()}, time.Now()); err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(r.Path("admin.key"))
	if err != nil {
		t.Fatal(err)
	}

	got := r.Run("trust", "rotate-ca")
	clitest.Wants(t, got, 0, "1. The new root is", "2. All controllers are reachable: controller-1", "renewed with the new root: agent@pve1",
		"offline, will be renewed on return: agent@pve2", "4. You have a new certificate", "5. The old root is no longer trusted")
	if strings.Contains(got.Out, "waiting for a new certificate from you") {
		t.Errorf("it gives itself one: %s", got.Out)
	}
	if !c.Vouched {
		t.Error("Vouched = false, want true")
	}
	if c.Forced {
		t.Error("Forced = true, want false")
	}

	kept := "root-ca-" + pki.RootHash(old)[:8]
	if !r.Roots("root-ca.pem")[0].Equal(c.Offered) {
		t.Error("root-ca.pem is not the new root")
	}
	if !r.Roots(kept + ".pem")[0].Equal(old) {
		t.Errorf("%s.pem is not the old root", kept)
	}
	for _, name := range []string{"root-ca.key", kept + ".key", "admin.pem", "admin-old.pem", "ca.pem"} {
		clitest.HasMode(t, r.Path(name), 0o600)
	}
	if left, _ := filepath.Glob(r.Path("*-next*")); len(left) > 0 {
		t.Errorf("temporary files = %s, want none", left)
	}

	if roots := r.Roots("ca.pem"); len(roots) != 1 || !roots[0].Equal(c.Offered) {
		t.Errorf("%d roots are trusted, want only the new one", len(roots))
	}
	if clitest.ReadFile(t, r.Path("admin.key")) != string(key) {
		t.Error("admin.key changed, want the same key")
	}
	clitest.Wants(t, r.Run("version"), 0, "controller-1")
}

func TestRotationResumesWithTheSameRoot(t *testing.T) {
	r := newRig(t)
	c := r.SetUpRotation("")
	c.Fail = errdefs.Errorf(errdefs.ErrUnavailable, "not all controllers answer: controller-2")
	clitest.Wants(t, r.Run("trust", "rotate-ca"), 1, "controller-2")
	first := c.Offered

	// A viewer still needs a new certificate.
	c.PendingUsers = []*controllerv1.TrustHolder{{Holder: "viewer@tv", State: controllerv1.TrustState_TRUST_STATE_PERSON}}
	got := r.Run("trust", "rotate-ca", "-o", "json")
	var doc struct {
		Root           struct{ SHA256 string }
		Dropped        bool
		WaitsFor, Kept []string
	}
	clitest.Wants(t, got, 3)
	clitest.Decode(t, got, &doc)

	if !c.Offered.Equal(first) {
		t.Error("another root was offered, want the first again")
	}
	if want := pki.RootHash(first); doc.Root.SHA256 != want {
		t.Errorf("root = %v, want %v", doc.Root.SHA256, want)
	}
	if doc.Dropped {
		t.Error("dropped = true, want false")
	}
	if diff := cmp.Diff([]string{"viewer@tv"}, doc.WaitsFor); diff != "" {
		t.Errorf("waitsFor (-want +got):\n%s", diff)
	}
	if len(doc.Kept) != 2 {
		t.Errorf("kept = %q, want two files", doc.Kept)
	}
	if n := len(r.Roots("ca.pem")); n != 2 {
		t.Errorf("%d roots are trusted meanwhile", n)
	}

	// A certificate that is issued during the rotation is signed by the new root.
	clitest.Wants(t, r.Run("trust", "renew"), 0, "new certificate")
	clitest.Wants(t, r.Run("trust", "rotate-ca"), 3, "The old root is still trusted", "waiting for a new certificate from you: viewer@tv", "--finish")

	// Another admin machine, whose certificate predates the rotation.
	r.Issue("admin", pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, time.Hour)
	clitest.Wants(t, r.Run("trust", "rotate-ca", "--finish"), 1, "would lock you out", "hlctl trust renew")
	clitest.Wants(t, r.Run("trust", "renew"), 0, "new certificate")
	if c.Forced {
		t.Error("it was ended")
	}
	clitest.Wants(t, r.Run("trust", "rotate-ca", "--finish"), 0, "no longer trusted")

	// The command is repeated, for example because the response was lost.
	root := r.Roots("root-ca.pem")[0]
	clitest.Succeeds(t, r.Run("trust", "rotate-ca", "--finish"), "no longer trusted", "nothing to finish")
	if !r.Roots("root-ca.pem")[0].Equal(root) {
		t.Error("another root was made")
	}
	if !c.Forced {
		t.Error("Forced = false after --finish, want true")
	}
	if n := len(r.Roots("ca.pem")); n != 1 {
		t.Errorf("trusted roots = %v, want 1", n)
	}
}

func TestRotationResumesAnInterruptedRename(t *testing.T) {
	for _, cut := range []string{"after the key", "before its certificate was written"} {
		t.Run(cut, func(t *testing.T) {
			r := newRig(t)
			c := r.SetUpRotation("")
			if cut == "after the key" {
				c.PendingUsers = []*controllerv1.TrustHolder{{Holder: "viewer@tv", State: controllerv1.TrustState_TRUST_STATE_PERSON}}
				clitest.Wants(t, r.Run("trust", "rotate-ca"), 3, "still trusted")
				c.PendingUsers = nil
				// Restore the old certificate, and give the new certificate its temporary name again.
				if err := os.Rename(r.Path("root-ca.pem"), r.Path("root-ca-next.pem")); err != nil {
					t.Fatal(err)
				}
				r.Write("root-ca.pem", string(r.CA.Cert()))
			} else {
				r.Write("root-ca-next.key", "half")
			}

			clitest.Wants(t, r.Run("trust", "rotate-ca"), 0, "no longer trusted")
			if root := r.Roots("root-ca.pem"); !root[0].Equal(c.Offered) {
				t.Error("the root certificate is not the new one's")
			}
			if _, err := pki.LoadCA(r.Path("root-ca.pem"), r.Path("root-ca.key"), nil); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRotationSignsNothingWithoutTheFleetKey(t *testing.T) {
	r := newRig(t)
	c := r.SetUpRotation("")
	clitest.Wants(t, r.Run("trust", "rotate-ca", "--fleet-key", r.Path("elsewhere")), 1, "elsewhere does not exist", "--fleet-key")
	c.Key = []byte("guessed")
	clitest.Wants(t, r.Run("trust", "rotate-ca"), 1, "not with the fleet key")
	if len(c.Issuing.Certificates()) != 1 {
		t.Error("the issuing CA was signed")
	}
}

func TestRotationKeepsThePassphrase(t *testing.T) {
	r := newRig(t)
	r.SetUpRotation("correct horse")
	got := r.RunWith(t.Context(), strings.NewReader("correct horse\n"), nil, "trust", "rotate-ca")
	clitest.Wants(t, got, 0, "no longer trusted")
	if _, err := pki.LoadCA(r.Path("root-ca.pem"), r.Path("root-ca.key"), nil); errdefs.KindOf(err) != errdefs.ErrDenied {
		t.Errorf("without a passphrase: %v", err)
	}
	if _, err := pki.LoadCA(r.Path("root-ca.pem"), r.Path("root-ca.key"), []byte("correct horse")); err != nil {
		t.Error(err)
	}
}

func TestRotationWorksWithoutTheOldRootKey(t *testing.T) {
	r := newRig(t)
	c := r.SetUpRotation("")
	if err := os.Remove(r.Path("root-ca.key")); err != nil {
		t.Fatal(err)
	}
	clitest.Wants(t, r.Run("trust", "rotate-ca"), 0, "root-ca.key does not exist", "no longer trusted")
	if c.Vouched {
		t.Error("vouched for without the key")
	}
}

// The rotation was started on another machine, whose files this machine does not have.
func TestRotationCannotFinishWithOnlyTheOldRoot(t *testing.T) {
	r := newRig(t)
	c := r.SetUpRotation("")
	next, err := pki.NextCA(r.CA.Certificate(), time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.Offered = next.Certificate()
	c.ReportRoots(r.CA.Certificate(), c.Offered)

	got := r.Run("trust", "rotate-ca", "--finish")
	clitest.Fails(t, got, "the root that is to stay is not trusted")
	clitest.Lacks(t, got.Out, "only trusted root")
}

// The controller was revoked but not removed, so its address is still in the configuration.
func TestRotationNamesTheUnreachableAddress(t *testing.T) {
	r := newRig(t)
	r.SetUpRotation("")
	const gone = "127.0.0.1:9" // discard: nothing listens there
	conf, err := os.ReadFile(r.Path("hlctl.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	r.Write("hlctl.yaml", strings.ReplaceAll(string(conf), `["`, `["`+gone+`", "`))
	clitest.Fails(t, r.Run("trust", "rotate-ca"), "at "+gone, "your files were not changed", "remove its address from DIR/hlctl.yaml")
	r.Write("hlctl.yaml", string(conf))
	clitest.Succeeds(t, r.Run("trust", "rotate-ca"), "The old root is no longer trusted.")
}
