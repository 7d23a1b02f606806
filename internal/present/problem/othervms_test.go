package problem_test

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

type vm = homelabv1.VirtualMachine

func withRouter(name string, change func(*vm), want ...string) state {
	return state{name: "another VM " + name, cause: func(f *fleet) { change(f.AddCrashedRouter(4)) }, want: want}
}

func stoppedAgo(d time.Duration) func(*vm) {
	return func(router *vm) { router.LastStop = &homelabv1.Task{Ended: timestamppb.New(noon.Add(-d))} }
}

const routerDown = "other-vm-down:pve4/110 warning: qm start 110"

var otherVMStates = []state{
	withRouter("has crashed", func(*vm) {}, routerDown),
	withRouter("was stopped before the boot", stoppedAgo(25*time.Hour), routerDown),
	withRouter("was stopped in this boot", stoppedAgo(23*time.Hour)),
	withRouter("lacks onboot", func(router *vm) { router.Onboot = false }),
	withRouter("is a template", func(router *vm) { router.Template = true }),
	withRouter("is under HA", func(router *vm) { router.HaManaged = true }),
	withRouter("has the fleet's mark", func(router *vm) { router.Mark = "hl1:home:k3s-1:1:" + strings.Repeat("0", 32) }),
	withRouter("is locked", func(router *vm) { router.Lock = "backup" }),
	withRouter("is paused by its owner", func(router *vm) { router.Power = homelabv1.Power_POWER_PAUSED }),
	withRouter("has an unknown state", func(router *vm) { router.Power = homelabv1.Power_POWER_UNSPECIFIED }),
	withRouter("has an I/O error", func(router *vm) {
		router.Power = homelabv1.Power_POWER_PAUSED
		router.QemuStatus = "io-error"
	}, "other-vm-down:pve4/110 warning: qm resume 110"),
	{
		name: "the backup of a crashed VM does not end its problem",
		cause: func(f *fleet) {
			router := f.AddCrashedRouter(4)
			f.MarkProblemsSeen()
			router.Lock = "backup"
		},
		want: []string{routerDown},
	},
	{
		name: "another VM waits for its turn after a boot",
		cause: func(f *fleet) {
			f.AddCrashedRouter(4).Hardware = &homelabv1.Hardware{Startup: &homelabv1.Startup{UpSeconds: 100}}
			f.Host(4).GetObservation().UptimeSeconds = 500
			f.Host(4).GetObservation().OnbootDelaySeconds = 100
		},
		want: []string{"other-vm-down:pve4/110 info: qm start 110"},
	},
	{
		name: "one of four containers has crashed",
		cause: func(f *fleet) {
			f.AddCrashedRouter(4).Onboot = false
			f.Host(4).GetObservation().OnbootContainers = []*homelabv1.OnbootContainer{
				{Vmid: 120, Running: fact.No("")}, {Vmid: 121, Running: fact.Yes("")}, {Vmid: 122},
				{Vmid: 123, Running: fact.No(""), Stopped: timestamppb.New(noon)},
			}
		},
		headline: "Container 120 on pve4 is down", want: []string{"other-vm-down:pve4/120 warning: pct start 120"},
	},
}
