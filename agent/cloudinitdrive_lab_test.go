package agent

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const (
	driveInserted = homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED
	driveCopied   = homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_COPIED
)

func (l *lab) wantDrive(when string, want homelabv1.CloudInitDrive) {
	l.t.Helper()
	vm, _ := l.observeVM(l.guest(1).GetIdentity().GetVmid())
	expect.Equal(l.t, "the drive "+when, vm.GetCloudInitDrive(), want)
	expect.Equal(l.t, "pending settings "+when, len(vm.GetPending()), 0)
}

func newLabWithCopiedDrive(t *testing.T, ownNetworkData bool) *lab {
	t.Helper()
	l := newLab(t, 1)
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep, func(r *agentv1.RunRequest) { r.Want.OwnNetworkData = ownNetworkData })
	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)
	l.wantDrive("after the first boot", driveCopied)
	return l
}

// loseSnippets leaves the storage as Proxmox installs it.
func (l *lab) loseSnippets() {
	const config = "hosts/pve1/root/etc/pve/storage.cfg"
	text, err := os.ReadFile(filepath.Join(l.dir, config))
	expect.NoError(l.t, "ReadFile", err)
	l.write(config, bytes.ReplaceAll(text, []byte(",snippets"), nil))
	expect.NoError(l.t, "RemoveAll", os.RemoveAll(filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/snippets")))
}

func (l *lab) atNewAddress(r *agentv1.RunRequest) {
	r.Want.Hardware.Nics[0].Address = l.subnet + ".120/24"
}

func (l *lab) asAddressChange(r *agentv1.RunRequest) {
	r.Want.Hardware.Nics[0].NextAddress = l.subnet + ".101/24"
	r.Step.Changes = []*homelabv1.Change{{Setting: "net0.ip", To: l.subnet + ".120/24", Cost: homelabv1.ChangeCost_CHANGE_COST_RESTART}}
	l.atNewAddress(r)
}

func holdingK3s(r *agentv1.RunRequest) { r.Step.HoldsK3S = true }

func TestDriveStaysInUntilTheGuestHasItsNewAddress(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]bool{"our network data": true, "that of Proxmox": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabWithCopiedDrive(t, own)
			l.mustRun(1, homelabv1.Action_ACTION_CHANGE, l.asAddressChange)
			l.mustRun(1, bootStep)
			l.wantDrive("before the restart", driveInserted)

			l.mustRun(1, homelabv1.Action_ACTION_STOP)
			l.mustRun(1, startStep)
			l.mustRun(1, bootStep, l.atNewAddress)
			l.wantDrive("after the restart", driveCopied)

			l.mustRun(1, homelabv1.Action_ACTION_STOP)
			l.loseSnippets()
			expect.Absent(t, strings.Join(l.mustRun(1, startStep).calls(), "\n"), "qm set")
			expect.Equal(t, "calls of an ordinary boot", len(l.mustRun(1, bootStep, l.atNewAddress).calls()), 0)
		})
	}
}

func TestDriveIsNotInsertedWithoutSnippets(t *testing.T) {
	t.Parallel()
	l := newLabWithCopiedDrive(t, true)
	l.loseSnippets()
	_, err := l.runStep(1, homelabv1.Action_ACTION_CHANGE, l.asAddressChange)
	expect.Contains(t, fmt.Sprint(err), "insert the cloud-init drive")

	l.mustRun(1, homelabv1.Action_ACTION_STOP)
	_, err = l.runStep(1, startStep, holdingK3s)
	expect.Contains(t, fmt.Sprint(err), "insert the cloud-init drive")
	l.wantDrive("after the refusals", driveCopied)
}

func TestDriveStaysInWithoutAVerifiedCopy(t *testing.T) {
	t.Parallel()
	l := newLabWithCopiedDrive(t, true)
	l.mustSucceedInGuest(1, "mkdir /var/lib/hl/user-data.new")
	l.mustRun(1, homelabv1.Action_ACTION_STOP)
	l.mustRun(1, startStep, holdingK3s)
	expect.Contains(t, fmt.Sprint(l.mustRun(1, bootStep).events), "keeps its cloud-init drive")
	l.wantDrive("after a failed copy", driveInserted)

	l.mustSucceedInGuest(1, "test -e /var/lib/hl/k3s-held", "rmdir /var/lib/hl/user-data.new")
	l.mustRun(1, bootStep, func(r *agentv1.RunRequest) { r.Want.DiskUuid = r.GetWant().GetIdentity().GetUuid() })
	l.wantDrive("with the disk of an adopted VM", driveInserted)

	l.write("hosts/pve1/root/var/lib/vz/snippets/hl-home-k3s-1-1.net", []byte("version: 2\n"))
	l.mustRun(1, bootStep)
	l.wantDrive("with newer network data on the host", driveInserted)
}
