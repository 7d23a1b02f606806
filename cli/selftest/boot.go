package selftest

import (
	"bytes"
	"context"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// checkBootWithEmptyDrive boots a guest as a restored Proxmox backup would boot. The restart itself checks the guest's
// address and hostname.
func (t *Test) checkBootWithEmptyDrive(ctx context.Context, guest string) error {
	status, err := t.status(ctx)
	if err != nil {
		return err
	}
	for _, g := range status.GetGuests() {
		if g.GetName() == guest && g.GetNeedsSnippets() {
			return failedError(reportBugFix, "the cloud-init drive of %s was not ejected, so its Proxmox backups would not start without homelab", guest)
		}
	}

	readIdentity := func() ([]byte, error) {
		return t.execAsRoot(ctx, guest, nil, "cat", "/etc/ssh/ssh_host_ed25519_key.pub", "/var/lib/cloud/data/instance-id")
	}
	before, err := readIdentity()
	if err != nil {
		return err
	}
	if err := t.runOperation(ctx, controllerv1.OperationKind_OPERATION_KIND_RESTART, guest); err != nil {
		return err
	}

	after, err := readIdentity()
	if err == nil && !bytes.Equal(before, after) {
		return failedError(reportBugFix, "after a boot with its cloud-init drive empty, %s has another SSH host key or instance-id", guest)
	}
	return err
}
