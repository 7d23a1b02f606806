package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
)

const disksHang = "\nwithout that storage, disk I/O hangs in: "

// addStoragesOf adds the storages that a guest serves to VMs which keep running.
func (o *outage) addStoragesOf(g *Guest) {
	keepsRunning := func(r *Instance) bool { return r.Guest == nil || o.LeavesOff == nil || !o.LeavesOff(r.Guest) }
	for _, s := range o.st.ServicesOf(g.Host) {
		if users := s.NameUsers(keepsRunning); users != "" && hasGuest(o.Guests, s.By) {
			o.add(StorageLoss, s.Storage, blocker.Refused(servedByText(g.Host, s)+disksHang+users))
		}
	}
}

// addHostStorages adds the storages whose servers go down with a host. A drain stops only those servers that are among its Guests.
func (o *outage) addHostStorages() {
	for _, s := range o.st.ServicesOf(o.Host) {
		users := s.NameUsers(func(r *Instance) bool { return r.Host != o.Host.Name })
		text := servedByText(o.Host, s)
		advice := orderAdvice(o.st, s)
		switch {
		case s.Unknown:
			o.addUnknownServer(s)
		case s.Storage == "":
		case users == "":
			o.addCaution(text + "\nno running VM or container on another host has a disk on that storage" + advice)
		case o.Reboots || hasGuest(o.Guests, s.By):
			o.add(StorageLoss, s.Storage, blocker.Refused(text+disksHang+users+advice))
		default:
			o.addCaution(text + disksHang + users + advice)
		}
	}
}

func (o *outage) addUnknownServer(s Service) {
	const unknown = "it is unknown where %s runs (%s)\nif it is on a host that goes down, %s"
	text := fmt.Sprintf(unknown, "the server of storage "+s.Storage, s.Server, "disk I/O on that storage hangs until the host is back")
	switch {
	case s.Storage == "":
		text = fmt.Sprintf(unknown, "the QDevice", s.Server, "its vote is lost too")
	case len(s.Users) == 0:
		return
	}
	o.risks = append(o.risks, Risk{Hazard: Caution, Why: blocker.Warning(text), OfFleet: true})
}

func servedByText(h *inventory.Host, s Service) string {
	return "storage " + s.Storage + " is served by " + serverOf(h, s)
}

func serverOf(h *inventory.Host, s Service) string {
	if s.By == nil {
		return h.Name + " itself"
	}
	return s.By.String() + " on " + h.Name
}

// orderAdvice returns a further line if Proxmox itself stops a NAS and its users, and may begin with the NAS.
func orderAdvice(st *State, s Service) string {
	if s.By == nil || s.By.VM == nil {
		return ""
	}
	early := s.NameUsers(func(r *Instance) bool {
		return r.Host == s.By.Host && r.VM != nil && !st.MayStop(r) && StartOrderOf(r.VM) <= StartOrderOf(s.By.VM)
	})
	if early == "" {
		return ""
	}
	return "\ngive the storage server a lower start order in Proxmox, or it may stop before: " + early
}
