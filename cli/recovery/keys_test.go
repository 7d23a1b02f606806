package recovery

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// Earlier releases wrote the root key without its certificate.
func TestKeyWithoutACertificateNeedsTheFlagAndTheFleetName(t *testing.T) {
	original, err := pki.NewCA("home", time.Hour, time.Now())
	expect.NoError(t, "NewCA", err)
	k := keys{rootKey: original.Key()}

	expect.ErrorText(t, "without --no-backup", k.ensureRoot(options{fleet: "home"}), "--no-backup, which gives up")
	expect.ErrorText(t, "without --fleet", k.ensureRoot(options{noBackup: true}), "--fleet NAME")
	expect.NoError(t, "ensureRoot", k.ensureRoot(options{noBackup: true, fleet: "home"}))
	expect.NoError(t, "the old root's signature", original.Certificate().CheckSignatureFrom(k.root.Certificate()))
	expect.ErrorText(t, "another name", k.ensureRoot(options{noBackup: true, fleet: "work"}), "belongs to fleet home")
}
