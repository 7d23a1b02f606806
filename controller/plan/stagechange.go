package plan

import (
	"github.com/homeiac/homelab/controller/plan/assess"
)

// WithoutReboot returns the parts for a host whose updates are installed, and have turned out to need no reboot. Its guests then take
// ordinary turns. The first of parts is the host's turn.
func WithoutReboot(parts []Stage) (rest []Stage) {
	host := parts[0].Op.Host
	for _, part := range parts {
		switch op := part.Op; {
		case op.Host != host:
			rest = append(rest, part)
		case op.Is(assess.OpHostTurn) && len(op.Guests) > 0:
			u := &assess.MaintenanceStage{Title: "Update the guests of " + host, Downloaded: true, Despite: op.Maintenance.Despite}
			rest = append(rest, Stage{part.Spec, &assess.Operation{Kind: assess.OpUpdate, Guests: op.Guests, Everyone: op.Everyone, Maintenance: u}})
		}
	}
	return rest
}

// Rollback returns the parts that start the guests of a host again, one for each Spec. later are the parts that would have followed.
func Rollback(host string, later []Stage) (parts []Stage) {
	for _, part := range later {
		if part.Op.Is(assess.OpUndrain) && part.Op.Host == host {
			u := &assess.MaintenanceStage{Title: "Return the guests of " + host + " to service"}
			parts = append(parts, Stage{part.Spec, &assess.Operation{Kind: assess.OpUndrain, Host: host, Maintenance: u}})
		}
	}
	return parts
}
