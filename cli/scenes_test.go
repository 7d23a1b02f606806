package cli

import (
	"time"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// scenes set up the fake controller for the golden files, by name.
var scenes = map[string]func(*clitest.Fake){
	"fresh": func(f *clitest.Fake) {
		f.Planned = newFleetPlan()
		f.Fleet = new(controllerv1.StatusResponse)
	},
	"healthy": func(f *clitest.Fake) { f.Planned, f.Fleet = healthyPlan(), healthyStatus() },
	"mixed":   func(f *clitest.Fake) { f.Planned = mixedPlan() },
	"partial": func(f *clitest.Fake) { f.Planned = oneHostOffPlan() },
	"refused": func(f *clitest.Fake) {
		p := mixedPlan()
		f.Planned = &homelabv1.Plan{Digest: "refused", Notes: p.GetNotes()[2:3]}
	},
	"failing": func(f *clitest.Fake) {
		f.Planned = newFleetPlan()
		f.Fails = map[string]string{
			"create/pve1/k3s-1": "create k3s-1 on pve1: no space left on device\n  qm create 201: unable to create image: No space left on device\n  make room on storage local of pve1, then hlctl apply",
		}
	},
	"no image": func(f *clitest.Fake) {
		f.Planned = newFleetPlan()
		f.Fails = map[string]string{"fetch/pve1/noble": "fetch image noble on pve1: it has another SHA-256 than the Spec gives; correct that, then hlctl plan"}
	},
	"api silent": func(f *clitest.Fake) {
		f.Planned, f.APIUnreachable, f.Fleet = healthyPlan(), true, unreachableAPIStatus()
	},
	"changed":     func(f *clitest.Fake) { f.Planned, f.ChangedPlans = oneHostOffPlan(), []*homelabv1.Plan{healthyPlan()} },
	"changed bad": func(f *clitest.Fake) { f.Planned, f.ChangedPlans = oneHostOffPlan(), []*homelabv1.Plan{mixedPlan()} },
	"recreation":  func(f *clitest.Fake) { f.Planned, f.Fleet = recreationPlan(), healthyStatus() },
	"recreations": func(f *clitest.Fake) { f.Planned = twoRecreationsPlan() },
	"recreation failed": func(f *clitest.Fake) {
		f.Planned = recreationPlan()
		f.Fails = map[string]string{"create/pve2/k3s-2": "create k3s-2 on pve2: storage local is not active\n  make it so, then hlctl apply"}
	},
	"trust":   setUpTrustScene,
	"by name": func(f *clitest.Fake) { f.Planned = planConfirmedByName(recreationPlan()) },
	"ripens": func(f *clitest.Fake) {
		f.Planned, f.ChangedPlans, f.Before = recentlyUnreachablePlan(), []*homelabv1.Plan{recreationPlan()}, recentlyUnreachableEvents()
	},
	"waits":  func(f *clitest.Fake) { f.Planned, f.Before = recentlyUnreachablePlan(), recentlyUnreachableEvents() },
	"delete": func(f *clitest.Fake) { f.Planned = deletePlan() },
	"adopt":  func(f *clitest.Fake) { f.Planned = adoptPlan() },
	"stop":   func(f *clitest.Fake) { f.Planned = stopPlan() },
	"drained": func(f *clitest.Fake) {
		f.Planned, f.Fleet = stopPlan(), mixedStatus()
		f.Fleet.Hosts[1].Drained = &homelabv1.HostDrain{Host: f.Fleet.GetHosts()[1].GetName(), Since: timestampAgo(time.Minute), By: "admin@laptop", Guests: []string{"k3s-2"}}
	},
	"other spec": func(f *clitest.Fake) {
		f.Planned, f.Fleet = healthyPlan(), healthyStatus()
		f.Planned.SpecChange = &homelabv1.SpecChange{Name: "staging", Replaces: "homelab", Missing: []string{"k3s-1", "k3s-2"}}
	},
	"guests left out": func(f *clitest.Fake) {
		f.Planned, f.Fleet = healthyPlan(), healthyStatus()
		f.Planned.SpecChange = &homelabv1.SpecChange{Name: "homelab", Missing: []string{"media"}}
	},
	"edited": func(f *clitest.Fake) {
		f.Planned, f.Fleet = healthyPlan(), healthyStatus()
		f.Planned.SpecChange = &homelabv1.SpecChange{Name: "homelab", Settings: []*homelabv1.SettingChange{{Key: "image", Text: "noble -> resolute for k3s-1"}}}
		f.Planned.Notes = append(f.Planned.Notes, note(homelabv1.NoteKind_NOTE_KIND_INFO, "k3s-1", "pve1", "not applied: this change requires recreating the VM"))
	},
	"new host": func(f *clitest.Fake) {
		f.Planned, f.Fleet = healthyPlan(), healthyStatus()
		f.Planned.SpecChange = &homelabv1.SpecChange{Name: "homelab"}
	},
	"no room": func(f *clitest.Fake) {
		f.Planned, f.Fleet = healthyPlan(), healthyStatus()
		f.Planned.SpecChange = &homelabv1.SpecChange{Name: "homelab", Refused: true, Settings: []*homelabv1.SettingChange{{Key: "guests", Text: "added k3s-6"}}}
		f.Planned.Notes = append(f.Planned.Notes, note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "k3s-6", "", "pve1 has too little memory"))
	},
	"new image": func(f *clitest.Fake) { f.Planned = newImagePlan() },
	"lost cluster": func(f *clitest.Fake) {
		f.Planned = operationPlan("forget", step("halt/pve4/k3s-4", "its the current cluster is replaced"), step("clean/pve4/k3s-4", "it belongs to the old cluster; volumes of pods stay", "halt/pve4/k3s-4"))
		f.Planned.ForgetsCluster = true
		f.Planned.ByName = []string{"homelab"}
		f.Planned.Notes = []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", "the old cluster is given up: the new one starts without its Deployments, Secrets and volume claims")}
		f.NextPhase = &homelabv1.Plan{Digest: "new", Notes: []*homelabv1.Note{f.Planned.GetNotes()[0], unchangedNote("k3s-4", "pve4")}}
	},
	"no lost cluster": func(f *clitest.Fake) {
		f.Planned = healthyPlan()
		f.Planned.Notes = append(f.Planned.Notes, note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "", "the cluster answers and is kept: 3 voters, 3 healthy, 2 needed"))
	},
	"cluster that is off": func(f *clitest.Fake) {
		f.Planned = &homelabv1.Plan{Digest: "off", Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "",
			"the cluster can come back: 2 of its 3 servers exist, 2 are needed, and these are off: k3s-1, k3s-2\nstart them: hlctl guests start k3s-1 k3s-2")}}
	},
	"destroy": func(f *clitest.Fake) {
		f.Planned = deletePlan()
		f.Planned.ByName = []string{"homelab"}
		f.Planned.Notes = nil
		f.Planned.ForgetsCluster = true
	},
	"destroy data": func(f *clitest.Fake) {
		f.Planned = deletePlan()
		free := step("free/pve2/k3s-2", "its data disks (scsi1, scsi2) are destroyed with VM 9002, for good", "destroy/pve2/k3s-2")
		free.HolderVmid = 9002
		free.Destroys = true
		f.Planned.Steps = append(f.Planned.Steps, free)
		f.Planned.ByName = []string{"homelab"}
		f.Planned.Notes = nil
	},
	"changes":  func(f *clitest.Fake) { f.Planned = settingsChangePlan() },
	"restart":  func(f *clitest.Fake) { f.Planned = restartPlan() },
	"remove":   func(f *clitest.Fake) { f.Planned = removePlan() },
	"rejoin":   func(f *clitest.Fake) { f.Planned = rejoinPlan() },
	"foreign":  func(f *clitest.Fake) { f.Planned = foreignVMPlan() },
	"snapshot": func(f *clitest.Fake) { f.Planned, f.SnapshotList = snapshotPlan(), snapshots() },
	"orphans":  func(f *clitest.Fake) { f.Planned, f.OrphanList = clearPlan(), orphansResponse() },
	"clean": func(f *clitest.Fake) {
		f.OrphanList = new(controllerv1.OrphansResponse)
		f.SnapshotList = new(controllerv1.ListSnapshotsResponse)
	},
	"import": func(f *clitest.Fake) {
		f.Fleet = mixedStatus()
		pve1 := f.Fleet.GetHosts()[0]
		pve1.Observation.Bridges = []*homelabv1.Bridge{{Name: "vmbr0", Networks: []*homelabv1.HostNetwork{{Address: "127.9.1.1/24"}}}}
		pve1.Observation.VmsKnown, pve1.Observation.Vms = yesFact(), []*homelabv1.VirtualMachine{{
			Vmid: 117, Name: "media", Uuid: "u-117", Readable: yesFact(), Power: homelabv1.Power_POWER_RUNNING, Hardware: &homelabv1.Hardware{
				Cpus: 2, MemoryBytes: 4 << 30, SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local", SizeBytes: 32 << 30},
				Nics: []*homelabv1.Nic{{Bridge: "vmbr0", Mac: "BC:24:11:00:00:01"}}, Usb: []string{"spice"}, Onboot: true,
			},
		}}
	},
	"images":  func(f *clitest.Fake) { f.Fleet, f.Planned = storedImages(), imageFetchPlan() },
	"prune":   func(f *clitest.Fake) { f.Planned = prunePlan() },
	"cloning": func(f *clitest.Fake) { f.Planned = clonePlan() },
	"bad mirror": func(f *clitest.Fake) {
		f.Planned = imageFetchPlan()
		f.Fails = map[string]string{"fetch/pve2/noble": "fetch image noble on pve2: 212 MiB of 512 MiB came from https://mirror.example.org/noble.img, then it ended"}
	},
	"sick":    func(f *clitest.Fake) { f.Fleet, f.WhyResponses = unhealthyStatus(), whyResponses() },
	"fleet":   func(f *clitest.Fake) { f.Fleet = mixedStatus() },
	"nothing": func(*clitest.Fake) {},
	"ran": func(f *clitest.Fake) {
		f.Planned = oneHostOffPlan()
		events, sum := f.SimulateRun(f.Planned, clitest.StartTime)
		f.Events = events
		f.RunRecords = []*controllerv1.RunRecord{
			{Run: 2, By: "admin@laptop", State: "running", Started: timestampAgo(time.Minute)},
			{Run: 1, By: "admin@laptop", State: "partial", Started: timestampAgo(time.Hour), Ended: timestampAgo(58 * time.Minute), Summary: sum},
		}
	},
}
