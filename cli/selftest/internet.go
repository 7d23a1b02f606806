package selftest

import (
	"bytes"
	"context"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// guestAgentTimeout is how long the installation of the QEMU guest agent may take after a boot.
const guestAgentTimeout = 2 * time.Minute

// describeInternet says whether a guest resolves public names, and has got its guest agent. Neither is possible behind an air gap,
// so the result is only a remark.
func (t *Test) describeInternet(ctx context.Context, guest string) (string, error) {
	t.Progress.ShowStep("resolve a public name, and wait for the guest agent")
	address, err := t.execAsRoot(ctx, guest, nil, "sh", "-c", "timeout 20 getent hosts registry-1.docker.io; true")
	if err != nil {
		return "", err
	}
	resolves := len(address) > 0

	var state []byte
	wait.Until(ctx, 2*poll, guestAgentTimeout, func() bool {
		state, err = t.execAsRoot(ctx, guest, nil, "sh", "-c", `if [ -e "$1" ]; then [ -s "$1" ] || printf installing; else PATH=$PATH:/usr/sbin; command -v qemu-ga; fi; true`, "sh", k3s.GuestAgentPending)
		return !resolves || string(state) != "installing"
	})

	names := "guests resolve public names"
	if !resolves {
		names = "guests cannot resolve public names, so pods cannot pull images from the internet"
	}
	if !bytes.Contains(state, []byte("qemu-ga")) {
		return names + "; the QEMU guest agent was not installed, which needs a package mirror", err
	}
	return names + "; the QEMU guest agent is installed", err
}
