package agent

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
)

// fetchRelease has host n fetch a k3s binary that is too large for one call of the guest agent. The result makes a join use it.
func (l *lab) fetchRelease(n int) func(*agentv1.RunRequest) {
	l.t.Helper()
	binary := append(labk3s.StandInBinary(release), strings.Repeat("k", 1<<20)...)
	l.write("files/k3s-release", binary)
	digest := fmt.Sprintf("%x", sha256.Sum256(binary))
	l.mustRun(n, fetchStep, func(r *agentv1.RunRequest) {
		r.K3S = &homelabv1.K3SWant{Version: release}
		r.Image = &homelabv1.ImageSource{Name: "k3s", Url: filepath.Join(l.dir, "files/k3s-release"), Sha256: digest, Type: homelabv1.ImageType_IMAGE_TYPE_K3S}
	})
	return func(r *agentv1.RunRequest) {
		r.K3S.Binary = ""
		r.K3S.Release = &homelabv1.K3SRelease{BinarySha256: digest}
	}
}

// runInGuest runs a script in guest n, through its guest agent.
func (l *lab) runInGuest(n int, script string) {
	l.t.Helper()
	sh := guest.OpenAgent(l.agents[n-1].driver, l.guest(n).GetIdentity())
	res, err := sh.Run(l.t.Context(), script, nil)
	if err != nil {
		l.t.Fatalf("%s in k3s-%d: %v", script, n, err)
	}
	if res.Exit != 0 {
		l.t.Fatalf("%s in k3s-%d: exit code = %v, want 0: %s", script, n, res.Exit, res.Stderr)
	}
}
