package problemtest

import (
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Health returns what the parts of the host with that number report.
func (f *Fleet) Health(n int) *homelabv1.HostHealth {
	o := f.Host(n).GetObservation()
	if o.Health == nil {
		o.Health = &homelabv1.HostHealth{}
	}
	return o.GetHealth()
}

// AddCrashedRouter gives a host the unmanaged VM 110, which starts at boot and is down. A host without an uptime gets one day.
func (f *Fleet) AddCrashedRouter(n int) *homelabv1.VirtualMachine {
	o := f.Host(n).GetObservation()
	o.At = f.Status.GetAt()
	if o.GetUptimeSeconds() == 0 {
		o.UptimeSeconds = int64((24 * time.Hour).Seconds())
	}

	router := &homelabv1.VirtualMachine{Vmid: 110, Name: "router", Onboot: true, Power: homelabv1.Power_POWER_STOPPED}
	o.Vms = append(o.Vms, router)
	return router
}
