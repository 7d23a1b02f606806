package agent

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestUpgradeCheckReportsMissingFilesAndSpace(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	free := "9000000"
	w.startGuestSSH(func(c sshtest.Command) int {
		if script, _ := guesttest.Script(c); script != k3s.DiskSpaceScript("") {
			return in.answer(c)
		}
		var s guesttest.Sections
		s.Add("room", "Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 20000000 1 15000000 1% /\n/dev/sdb 20000000 1 "+free+" 1% /var/lib/rancher", "0")
		_, _ = c.Stdout.Write(s.Bytes())
		return 0
	})

	w.writeFile("../files/install.sh", "#!/bin/sh\n")
	req := func() *agentv1.RunRequest { return w.joinRequest(homelabv1.Action_ACTION_CHECK) }
	lacks := func(name string, r *agentv1.RunRequest, want ...string) {
		t.Helper()
		s, err := w.runStep(r)
		if len(want) == 0 && err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
		if len(want) > 0 && !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: got %v, want ErrRefused", name, err)
		}
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s: calls = %v, want none", name, got)
		}
		for _, text := range want {
			expect.ErrorText(t, name, err, text)
		}
	}

	binary := req().K3S.Binary
	lacks("no binary", req(), "host pve1: ", "does not exist", "(k3s.source.binary)", "scp "+binary+" root@pve1:"+binary)
	w.writeFile("../files/k3s", "v1.34.1+k3s1")
	lacks("that of another version", req(), binary+" on host pve1 is not k3s "+release)
	w.writeFile("../files/k3s", strings.Repeat("x", 1<<20-3)+release) // the version spans the boundary between two reads
	lacks("all is there", req())

	free = "900000"
	lacks("no space", req(), "k3s-1 has 878.9 MiB free at /var/lib/rancher", "hlctl exec k3s-1 -- sudo k3s crictl rmi --prune")
	if err := os.Remove(binary); err != nil {
		t.Fatal(err)
	}
	lacks("neither", req(), "does not exist", "878.9 MiB")
}
