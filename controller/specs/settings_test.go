package specs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/spec"
)

func TestSettingThatReducesProtectionNeedsConfirmation(t *testing.T) {
	t.Parallel()
	parse := func(guest, more string) *spec.Spec {
		sp, faults := spec.Parse("homelab.yaml", []byte("apiVersion: homelab/v1\nname: home\nguests:\n  a: {k3s: {role: server}"+guest+"}\n"+more))
		if len(faults) > 0 {
			t.Fatalf("Parse: %v", faults)
		}
		return sp
	}

	const nas = "backups: {folder: /mnt/nas}"
	for _, c := range []struct {
		last, next *spec.Spec
		want       string
	}{
		{parse("", nas), parse("", nas), ""},
		{parse("", nas), parse("", ""), "backups.folder true no more backups go to /mnt/nas"},
		{parse("", ""), parse("", nas), "backups.folder false backups also go to /mnt/nas"},
		{parse("", nas), parse("", "backups: {folder: /mnt/nas, keep: 2}"), "backups.keep true 14 -> 2: older backups are deleted when the next one is written"},
		{parse("", "backups: {storage: nas}"), parse("", ""), "backups.storage true no more backups go to nas"},
		{parse("", "backups: {storage: nas}"), parse("", "backups: {storage: nas, schedule: '02:00', test: weekly}"), ""},
		{parse("", "backups: {storage: nas}"), parse("", "backups: {storage: nas, test: off}"), "backups.test false weekly -> off"},
		{parse("", "backups: {storage: nas}"), parse("", "backups: {storage: nas, schedule: '03:30'}"), "backups.schedule false 02:00 -> 03:30"},
		{parse("", ""), parse("", "k3s: {snapshots: {keep: 20}}"), "k3s.snapshots.keep false 10 -> 20"},
		{parse("", ""), parse("", "k3s: {snapshots: {keep: 2}}"), "k3s.snapshots.keep true 10 -> 2: older snapshots are deleted when the next one is written"},
		{parse("", ""), parse("", "heal: auto"), "heal true off -> auto: unhealthy guests are repaired or recreated without confirmation"},
		{parse("", "heal: auto"), parse("", ""), "heal false auto -> off: unhealthy guests wait for an apply"},
		{parse("", "protect: [100-110]"), parse("", "protect: [102-104]"), "protect true VMID 100-101 and 105-110 is no longer protected"},
		{parse("", ""), parse(", keep: 1h", ""), "keep true 7 days -> 1 h for a"},
		{parse(", onUnhealthy: report", "heal: auto"), parse(", onUnhealthy: recreate", "heal: auto"), "onUnhealthy true report -> recreate for a"},
	} {
		var lines []string
		for _, s := range settingChanges(c.last, c.next) {
			lines = append(lines, fmt.Sprint(s.GetKey(), " ", s.GetAsks(), " ", s.GetText()))
		}
		if got := strings.Join(lines, "\n"); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
