package change

import (
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
)

// holdsVolume matches the options whose removal would detach a volume.
var holdsVolume = regexp.MustCompile(`^(ide|sata|scsi|virtio|efidisk|tpmstate|unused)\d+$`)

// Revert returns the changes that take a VM back to its old hardware. They neither add, resize nor remove a disk or an interface.
func Revert(old, have *homelabv1.Hardware) []*homelabv1.Change {
	if old == nil {
		return nil
	}

	return slices.DeleteFunc(Diff(old, have), func(c *homelabv1.Change) bool {
		parsed := setting.Parse(c)
		isPossible := c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_LIVE || c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART
		isDisk := parsed.IsDevice(setting.SystemDisk) || parsed.IsDevice(setting.DataDisk) || holdsVolume.MatchString(parsed.Option)
		return !isPossible || isDisk || (parsed.IsDevice(setting.NIC) && parsed.Op != setting.Modify)
	})
}

// Reverted returns the hardware for the changes of Revert. It keeps the addresses and resolvers of target, which the guest already has.
func Reverted(old, target *homelabv1.Hardware) *homelabv1.Hardware {
	h := proto.CloneOf(old)
	h.Dns = target.GetDns()
	h.Search = target.GetSearch()
	h.Nics = proto.CloneOf(target).GetNics()

	for i, nic := range h.GetNics() {
		if was := appliedNIC(old, i); was != nil {
			nic.Bridge = was.GetBridge()
			nic.Vlan = was.GetVlan()
			nic.Mtu = was.GetMtu()
			nic.Options = was.GetOptions()
		}
	}
	return h
}

// EnableOnboot returns the change that makes a VM start with its host.
func EnableOnboot(have *homelabv1.Hardware) []*homelabv1.Change {
	want := &homelabv1.Hardware{Onboot: true}
	proto.Merge(want, have)
	return Revert(want, have)
}
