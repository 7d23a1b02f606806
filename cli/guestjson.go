package cli

import (
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// guestDoc is one guest in JSON; its fields are a contract.
type guestDoc struct {
	Name      string   `json:"name"`
	Host      string   `json:"host"`
	VMID      *int32   `json:"vmid"`
	UUID      string   `json:"uuid"`
	Power     *string  `json:"power"`
	Health    string   `json:"health"`
	Reason    string   `json:"reason"`
	Addresses []string `json:"addresses"`
	// These fields are in addition to the contract:
	Role       string `json:"role"`
	Node       string `json:"node"`
	Generation *int32 `json:"generation"`
	// Since and Signal say since when and why the guest is unhealthy. Until is the deadline of a guest that is
	// starting.
	Since           *string `json:"since"`
	Signal          string  `json:"signal"`
	Until           *string `json:"until"`
	RepairSuspended string  `json:"parked"`
	Policy          string  `json:"policy"`
	Adopted         bool    `json:"adopted"`
	// Outdated means that the guest waits for a new system disk, for a newer image or for settings such as cloudInit.
	Outdated bool `json:"outdated"`
	// ImageUnknown means that the guest may have an outdated image, whatever Outdated says.
	ImageUnknown bool `json:"imageUnknown,omitempty"`
	// Dropped means that the Spec no longer names the guest.
	Dropped bool `json:"dropped"`
	// CPUs, MemoryBytes and Disks are those of the VM. They are null or empty if the VM was not seen.
	CPUs        *int32                `json:"cpus"`
	MemoryBytes *int64                `json:"memoryBytes"`
	Disks       []guestDiskDoc        `json:"disks"`
	User        string                `json:"user"`
	HostKeys    []string              `json:"hostKeys"`
	Volumes     []persistentVolumeDoc `json:"volumes,omitempty"`
	// Packages is omitted until the guest's packages have been read.
	Packages *show.PackagesDoc `json:"packages,omitempty"`
}

// guestDiskDoc is one disk of a guest in JSON.
type guestDiskDoc struct {
	Slot    string `json:"slot"`
	Storage string `json:"storage"`
	Bytes   int64  `json:"bytes"`
	// Usage has each mounted file system of a data disk.
	Usage []*usageDoc `json:"usage,omitempty"`
}

// usageDoc is the usage of a file system in JSON.
type usageDoc struct {
	Mount     string `json:"mount"`
	UsedBytes int64  `json:"usedBytes"`
	FreeBytes int64  `json:"freeBytes"`
}

func usageJSON(m *homelabv1.DiskMount) *usageDoc {
	if m == nil {
		return nil
	}
	return &usageDoc{Mount: m.GetPath(), UsedBytes: m.GetUsedBytes(), FreeBytes: m.GetFreeBytes()}
}

// disksOf returns the disks of a guest's VM, the system disk first.
func disksOf(g *controllerv1.GuestStatus) []guestDiskDoc {
	docs := []guestDiskDoc{}
	for _, d := range diskslot.AllDisks(g.GetHardware()) {
		if d == nil {
			continue
		}

		doc := guestDiskDoc{Slot: d.GetSlot(), Storage: d.GetStorage(), Bytes: d.GetSizeBytes()}
		for _, m := range words.MeasuredMounts(g) {
			if m.GetSlot() == d.GetSlot() {
				doc.Usage = append(doc.Usage, usageJSON(m))
			}
		}
		docs = append(docs, doc)
	}
	return docs
}

func guestJSON(g *controllerv1.GuestStatus) guestDoc {
	return guestDoc{
		Name: g.GetName(), Host: g.GetHost(), VMID: numberOrNull(g.GetVmid()), UUID: g.GetUuid(),
		Power: show.PowerWord(g.GetPower()), Health: healthWord(g.GetHealth()), Reason: g.GetReason(), Addresses: terminal.EmptyIfNil(g.GetAddresses()),
		Role: roleWord(g.GetRole()), Node: g.GetNodeName(), Generation: numberOrNull(g.GetGeneration()),
		Since: terminal.TimestampOrNull(g.GetSince()), Signal: g.GetSignal(), Until: terminal.TimestampOrNull(g.GetUntil()),
		RepairSuspended: g.GetParked(), Policy: g.GetPolicy(), Adopted: g.GetAdopted(), Outdated: g.GetOutdated(), Dropped: g.GetDropped(),
		CPUs: numberOrNull(g.GetHardware().GetCpus()), MemoryBytes: numberOrNull(g.GetHardware().GetMemoryBytes()), Disks: disksOf(g),
		ImageUnknown: g.GetImageUnknown(), Volumes: volumesJSON(g.GetVolumes()),
		User: g.GetUser(), HostKeys: terminal.EmptyIfNil(g.GetHostKeys()), Packages: show.PackagesJSON(g.GetLook().GetPackages()),
	}
}

func guestsJSON(guests []*controllerv1.GuestStatus) []guestDoc {
	docs := []guestDoc{}
	for _, g := range guests {
		docs = append(docs, guestJSON(g))
	}
	return docs
}
