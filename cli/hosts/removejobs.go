package hosts

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// homelab's backup job keeps all archives. Without homelab, it would fill its storage, so Proxmox takes the pruning over.

// findHandovers returns the jobs whose last host is removed. If there are any, it has their storages listed.
func (r *removal) findHandovers(ctx context.Context, c controllerv1.ControllerServiceClient) ([]*homelabv1.JobHandover, error) {
	if len(r.handoversIn(r.status)) == 0 {
		return nil, nil
	}
	listed, err := client.Ask(rpc.WithSpec(ctx, ""), c.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true, ListArchives: true})
	return r.handoversIn(listed), err
}

func (r *removal) handoversIn(status *controllerv1.StatusResponse) (all []*homelabv1.JobHandover) {
	for _, s := range problem.Specs(status) {
		for _, h := range s.GetSpecState().GetHandovers() {
			if slices.Equal(h.GetHosts(), []string{r.name}) {
				all = append(all, h)
			}
		}
	}
	return all
}

func (r *removal) whyNoHandover(h *homelabv1.JobHandover) string {
	if h.GetRisk() != "" {
		return "Proxmox could delete archives that are not homelab's: " + h.GetRisk()
	}
	return r.unreachableReason
}

func (r *removal) describeHandover(h *homelabv1.JobHandover) string {
	if why := r.whyNoHandover(h); why != "" {
		return fmt.Sprintf("the backup job %s will keep all archives, because %s", h.GetJob().GetId(), why)
	}
	return fmt.Sprintf("give the backup job %s the retention %s, so that Proxmox prunes its archives", h.GetJob().GetId(), h.GetJob().GetRetention())
}

// handOverJobs gives the jobs their retention where that is safe. For the other jobs, the result has the command.
func (r *removal) handOverJobs(ctx context.Context) {
	for _, h := range r.handovers {
		job := h.GetJob()
		argv := []string{"pvesh", "set", "/cluster/backup/" + job.GetId(), "--prune-backups", job.GetRetention()}
		if r.whyNoHandover(h) == "" {
			err := r.protectHeldArchives(ctx, h)
			if err == nil {
				_, err = r.on.RunWithTimeout(ctx, onhost.ServiceTimeout, nil, append(argv, "--comment", job.GetComment())...)
			}
			if err == nil {
				continue
			}
			r.printLine("%s", r.env.Wrap(fmt.Sprintf("The backup job %s has not got its retention: %v", job.GetId(), err), 2))
		}
		r.doc.Unpruned = append(r.doc.Unpruned, sh.ReadableLine(argv))
	}
}

// protectHeldArchives gives the held archives Proxmox's flag, because Proxmox's pruning obeys nothing else.
func (r *removal) protectHeldArchives(ctx context.Context, h *homelabv1.JobHandover) error {
	for _, volid := range slices.Sorted(maps.Keys(h.GetHeld())) {
		path := "/nodes/localhost/storage/" + parse.Storage(volid) + "/content/" + volid
		if _, err := r.on.RunWithTimeout(ctx, onhost.ServiceTimeout, nil, "pvesh", "set", path, "--notes", h.GetHeld()[volid], "--protected", "1"); err != nil {
			return err
		}
	}
	return nil
}
