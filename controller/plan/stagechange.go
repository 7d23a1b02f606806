package plan

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
)

// StagesWithoutReboot returns the stages for a host whose updates are installed, and have turned out to need no reboot. Its guests then get ordinary
// updates. The first of stages is the host's update.
func StagesWithoutReboot(stages []Stage) (rest []Stage) {
	host := stages[0].Op.Host
	for _, stage := range stages {
		switch op := stage.Op; {
		case op.Host != host:
			rest = append(rest, stage)
		case op.Is(assess.OpHostUpdate) && len(op.Guests) > 0:
			u := &assess.MaintenanceStage{Title: "Update the guests of " + host, Downloaded: true, Despite: op.Maintenance.Despite}
			rest = append(rest, Stage{stage.Spec, &assess.Operation{Kind: assess.OpUpdate, Guests: op.Guests, Everyone: op.Everyone, Maintenance: u}})
		}
	}
	return rest
}

// RollbackStages returns the stages that start the guests of a host again, one for each Spec. rest are the stages that are not done. With
// awaitsReboot, the guests start only after the host has booted.
func RollbackStages(host string, rest []Stage, awaitsReboot bool) (stages []Stage) {
	for _, stage := range rest {
		if !stage.Op.Is(assess.OpUndrain) || stage.Op.Host != host {
			continue
		}
		if !awaitsReboot {
			stage.Op = ReturnOfHost(host)
		}
		stages = append(stages, stage)
	}
	return stages
}

// ReturnOfHost returns the operation that ends the drain of a host which was not rebooted.
func ReturnOfHost(host string) *assess.Operation {
	return &assess.Operation{Kind: assess.OpUndrain, Host: host, Maintenance: &assess.MaintenanceStage{Title: returnTitle(host)}}
}

func returnTitle(host string) string { return "Return the guests of " + host + " to service" }

// preliminaryStages returns the stages that start what an interrupted update or reboot has left off. Until then, the packages of those
// guests cannot be read, and the cluster may be unable to spare another node.
func (b *stageBuilder) preliminaryStages() (stages []Stage) {
	for _, st := range b.specs {
		for _, h := range st.Fleet.SortedHosts {
			mayReboot := st.Maintenance(records.HostMachine(h.Name)).State == records.Rebooting
			staysDrained := h.Drained && (mayReboot || slices.Equal(b.Hosts, []string{h.Name}))
			if st.Desired.Drained[h.Name].ForReboot && h.Obs != nil && !staysDrained {
				stages = append(stages, b.newStage(st, assess.OpUndrain, h.Name, nil, assess.MaintenanceStage{Title: returnTitle(h.Name), Preliminary: true}))
			}
		}

		if guests := b.requestedGuests(st, (*assess.Guest).IsRestarting); len(guests) > 0 {
			stages = append(stages, b.newStage(st, assess.OpReturn, "", guests, assess.MaintenanceStage{Title: "Finish the interrupted restarts", Preliminary: true}))
		}
	}
	return stages
}
