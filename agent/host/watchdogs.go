package host

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// watchdogs reads the state of HA on the other nodes. It returns nil if none is known.
// On real pmxcfs, lrm_status is missing for an instant while it is replaced.
func (h *Host) watchdogs(members parse.Members, resources []*homelabv1.HaResource) *homelabv1.Watchdogs {
	const (
		attempts = 4
		pause    = 25 * time.Millisecond
	)
	for attempt := 1; ; attempt++ {
		w := h.readWatchdogs(members, resources)
		if len(w.GetUnreported()) == 0 || attempt == attempts {
			return w
		}
		time.Sleep(pause)
	}
}

func (h *Host) readWatchdogs(members parse.Members, resources []*homelabv1.HaResource) *homelabv1.Watchdogs {
	if len(members.Nodes) < 2 {
		return nil
	}

	datacenter, _ := readFile(h.Path("etc/pve/datacenter.cfg")) // without it, the default holds
	hasResources := slices.ContainsFunc(resources, func(r *homelabv1.HaResource) bool { return r.GetNode() == members.NodeName })
	handsOver := hasResources && parse.MigratesAtShutdown(datacenter)

	w := &homelabv1.Watchdogs{}
	for _, n := range members.Nodes {
		if n.Name == members.NodeName || !n.Online {
			continue
		}
		text, err := readFile(h.Path("etc/pve/nodes", n.Name, "lrm_status"))
		switch lrm := parse.LRMStatus(text); {
		case errors.Is(err, fs.ErrNotExist):
			w.Unreported = append(w.Unreported, n.Name)
		case !lrm.Idle:
			w.Armed = append(w.Armed, n.Name)
		case handsOver && !lrm.Disarmed:
			w.ArmedByShutdown = true
		}
	}
	return w
}
