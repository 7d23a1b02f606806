package records

import (
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// WithVIPNames returns the Spec with the names that its cluster uses for kube-vip's objects. While any server has
// the manifest of an earlier release, all servers get that manifest. Another address or interface ends this.
func WithVIPNames(sp *spec.Spec, guests map[string]Guest) *spec.Spec {
	if sp == nil || sp.K3s == nil || !sp.K3s.VIP.IsValid() {
		return sp
	}

	released := *sp
	released.K3s = new(*sp.K3s)
	released.K3s.UpstreamVIPNames = true
	if anyGuestHasVIPFile(&released, guests) {
		return &released
	}
	return sp
}

// IsVIPPending reports whether the Spec has a k3s.endpoint.vip that no server has got yet.
func IsVIPPending(sp *spec.Spec, guests map[string]Guest) bool {
	return sp.K3s != nil && sp.K3s.VIP.IsValid() && !anyGuestHasVIPFile(WithVIPNames(sp, guests), guests)
}

func anyGuestHasVIPFile(sp *spec.Spec, guests map[string]Guest) bool {
	sum := sp.K3s.VIPFile().Sum()
	for name, g := range sp.Guests {
		rec, recorded := guests[name]
		if !recorded {
			rec = guests[g.Was]
		}
		if rec.Lifecycle().VM != VMDeleted && rec.K3sFiles[k3s.VIPSetting] == sum {
			return true
		}
	}
	return false
}
