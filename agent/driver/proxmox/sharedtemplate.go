package proxmox

import (
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Only the node that has a template can clone it, even if its disk is on shared storage. That node writes the clone's
// configuration, and then moves it to this one.

// routeClone sends a clone to the node that has its template. node is empty for this one.
func (d *Driver) routeClone(clone args.Call) (call args.Call, node string, err error) {
	if _, node, err = d.host.ClusterConfig(clone.Other); err != nil || node == "" {
		return clone, "", nil //nolint:nilerr // the preflight reports a template that cannot be read
	}
	m, err := d.host.Members()
	return args.CloneOn(clone, node, m.NodeName), node, err
}

// remoteFailure returns why a clone by another node has not arrived. It returns failed if the clone has.
func (s *session) remoteFailure(node string, out programs.Output, failed error) error {
	vmid := s.id.GetVmid()
	switch c, on, err := s.d.host.ClusterConfig(vmid); {
	case err == nil && on == node && vmconfig.IsHalfCloned(s.id, c):
		// The error has no kind, so that the step is not tried again.
		return fmt.Errorf("the clone of VM %d did not finish on host %s, which has its template; when the VM has no running task, run on that host: qm unlock %[1]d; qm destroy %[1]d", vmid, node)
	case errors.Is(err, errdefs.ErrNotFound) && !errors.Is(failed, errdefs.ErrRefused):
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s", remoteCloneFailureText(node, s.from, out))
	}
	return failed
}

// checkTemplateNode refuses if another node has the template, and takes no calls from this one.
func (d *Driver) checkTemplateNode(ctx context.Context, template *homelabv1.Identity) error {
	if template == nil {
		return nil
	}
	_, node, err := d.host.ClusterConfig(template.GetVmid())
	if err != nil || node == "" {
		return nil //nolint:nilerr // a missing template is built before the guest is destroyed
	}
	out, err := d.programs.Run(ctx, args.ConfigOn(node, template.GetVmid()), nil, discardEvent)
	if err == nil || out.Exit == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "the VM was not destroyed, because recreating it would fail: %s", remoteCloneFailureText(node, template, out))
}

func remoteCloneFailureText(node string, template *homelabv1.Identity, out programs.Output) string {
	return fmt.Sprintf("host %s cannot clone its template %d for this host: %s; repair SSH between the hosts of the PVE cluster (pvecm updatecerts), or set clone: off for the guest",
		node, template.GetVmid(), out.Reason())
}
