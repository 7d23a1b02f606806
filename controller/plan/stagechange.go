package plan

import (
	"github.com/homeiac/homelab/controller/plan/assess"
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

// ReturnOfHost returns the operation that ends a drain whose owner has ended.
func ReturnOfHost(host string) *assess.Operation {
	return &assess.Operation{Kind: assess.OpUndrain, Host: host, Maintenance: &assess.MaintenanceStage{Title: "Return the guests of " + host + " to service"}}
}
