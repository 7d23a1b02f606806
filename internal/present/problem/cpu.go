package problem

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// judgeCPU adds the problem of a host whose CPU stays too hot for its load.
func (j *judge) judgeCPU(h *homelabv1.HostStatus) {
	cpu := h.GetObservation().GetHealth().GetCpu()
	if !cpu.GetHot() {
		return
	}

	fix := remediation.Manual("clean the fan, and renew the thermal paste").Then(remediation.Status)
	p := j.add(CPUHot, hostSubject(h), fix, "The CPU of %s is too hot for its load", h.GetName())
	p.Detail = fmt.Sprintf("it is at %d °C", cpu.GetCelsius())
	if limit := cpu.GetLimitCelsius(); limit > 0 {
		p.Detail += fmt.Sprintf(", and its limit is %d °C", limit)
	}
}
