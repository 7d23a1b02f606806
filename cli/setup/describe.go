package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/importer"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// writeSpec writes the Spec from what the host agents observe, and returns what a person should know about it.
func (in *installation) writeSpec(ctx context.Context, d *firstspec.Dotenv) (findings []string, err error) {
	f := in.setup
	found, vms, err := in.observe(ctx)
	if err != nil {
		return nil, err
	}

	summary := "Wrote " + f.spec + " with the running cluster. apply adopts its nodes, and restarts nothing."
	isNewCluster := len(found.Observed.Nodes) == 0
	if isNewCluster {
		summary = "Wrote " + f.spec + " with a new cluster."
		if err := in.confirmNoCluster(ctx, vms); err != nil {
			return nil, err
		}
		if err := in.askRange(ctx, d, found); err != nil {
			return nil, err
		}
	}

	text, findings, err := firstspec.Complete(f.spec, f.fleet, d, found)
	if err != nil {
		return nil, err
	}
	if isNewCluster {
		if err := os.MkdirAll(filepath.Join(filepath.Dir(f.spec), firstspec.ManifestFolder), 0o755); err != nil {
			return nil, err
		}
	} else if others := describeOtherK3s(vms, found.Observed.Nodes); others != "" {
		findings = append(findings, others)
	}
	if err := f.writeSchema(); err != nil {
		return nil, err
	}
	return append(findings, summary), f.writeIfMissing("the Spec", f.spec, text)
}

// observe returns the hosts as their agents see them, and their VMs with the k3s in each.
func (in *installation) observe(ctx context.Context) (*firstspec.Found, []importer.VM, error) {
	status, err := in.env.Status(ctx, rpc.ProbeGuests)
	if err != nil {
		return nil, nil, err
	}
	if name := status.GetSpec(); len(status.GetGuests()) > 0 {
		return nil, nil, fmt.Errorf("fleet %s already has the Spec %s, so no other was written\n  to get its file back: hlctl spec > %s",
			in.setup.fleet, name, in.setup.spec)
	}
	found, err := observedHosts(in.from.found, status)
	if err != nil {
		return nil, nil, err
	}

	inventory := importer.FleetInventory(status)
	vms, skipped, err := importer.ChooseVMs(inventory, nil, 0, "")
	if err != nil {
		return nil, nil, err
	}
	for _, one := range skipped {
		in.sayf("skipped: %s", one)
	}
	if err := importer.ProbeVMs(ctx, in.env.Client, vms, &importer.File{}, inventory); err != nil {
		return nil, nil, err
	}

	unmarked := xslices.Filter(vms, func(vm importer.VM) bool { return vm.GetMark() == "" })
	found.Observed = &firstspec.Observed{Inventory: inventory, Nodes: importer.NodesOfLargestCluster(inventory, unmarked)}
	return found, vms, nil
}

// observedHosts returns the fleet's online hosts. Each host that was read must be among them, or the Spec could lack a node.
func observedHosts(read *firstspec.Found, status *controllerv1.StatusResponse) (*firstspec.Found, error) {
	known := map[*homelabv1.HostStatus]*firstspec.Host{}
	for _, h := range read.Hosts {
		agent := onlineAgentOf(h, status)
		if !fact.IsYes(agent.GetObservation().GetVmsKnown()) {
			return nil, fmt.Errorf("the VMs on %s cannot be listed, so no Spec was written\n  to see why: hlctl hosts\n  then run the same hlctl init again",
				h.Name)
		}
		known[agent] = h
	}

	found := &firstspec.Found{}
	for _, agent := range status.GetHosts() {
		if agent.GetState() != homelabv1.HostState_HOST_STATE_ONLINE {
			continue
		}
		one := firstspec.Host{Host: &discover.Host{}}
		seen := proto.CloneOf(agent.GetObservation())
		if h := known[agent]; h != nil {
			one = firstspec.Host{Host: new(*h.Host), Address: h.Address}
			seen.Storages = h.GetStorages() // a host agent does not contact a NAS that no Spec uses
		}
		one.Name = agent.GetName()
		one.Observation = seen
		found.Hosts = append(found.Hosts, &one)
	}
	return found, nil
}

// confirmNoCluster makes sure that the new cluster is not a second one by accident.
func (in *installation) confirmNoCluster(ctx context.Context, vms []importer.VM) error {
	var doubts, clearAddresses []string
	for _, vm := range vms {
		if why := whyK3sIsUnknown(vm); why != "" {
			doubts = append(doubts, fmt.Sprintf("VM %d (%s) on %s: %s", vm.GetVmid(), discover.Sanitize(vm.GetName()), vm.Host.GetName(), why))
		} else {
			clearAddresses = append(clearAddresses, vm.GetAddresses()...)
		}
	}
	answers := xslices.Without(in.from.found.Answers, func(a discover.Answer) bool { return slices.Contains(clearAddresses, a.Address.String()) })
	for _, a := range answers {
		doubts = append(doubts, in.from.found.DescribeAnswer(a))
	}
	if len(doubts) == 0 {
		return nil
	}

	in.sayf("\nNo k3s cluster was found, but these could not be checked:")
	for _, text := range doubts {
		in.sayf("  %s", text)
	}

	runsK3s := len(answers) > 0
	switch {
	case in.yes:
	case !in.env.InIsTerm:
		return errors.New("no Spec was written, because there is no terminal to ask on; if none of them runs k3s, confirm with --yes")
	default:
		var err error
		if runsK3s, err = in.env.Confirm(ctx, "Does one of them run k3s? [y/N] "); err != nil {
			return err
		}
	}
	if runsK3s {
		return errors.New("no Spec was written, because apply would build a second cluster\n" +
			"  install and start qemu-guest-agent in each node, and enable it under\n  the VM's Options; then run the same hlctl init again")
	}
	return nil
}

// whyK3sIsUnknown says why a VM may be a running node although it is in no cluster that was found, or returns "".
func whyK3sIsUnknown(vm importer.VM) string {
	switch obstacles := vm.K3s.GetInstallation().GetObstacles(); {
	case vm.GetPower() == homelabv1.Power_POWER_STOPPED:
		return ""
	case vm.GetMark() != "":
		return "it already has an ownership marker"
	case !fact.IsYes(vm.K3s.GetLooked()):
		return vm.K3s.GetLooked().GetReason()
	case len(obstacles) > 0:
		return "it has a k3s that homelab cannot manage: " + strings.Join(obstacles, "; ")
	}
	return ""
}

// describeOtherK3s names the VMs with a k3s that are not among the nodes, or returns "".
func describeOtherK3s(vms, nodes []importer.VM) string {
	var names []string
	for _, vm := range vms {
		isNode := slices.ContainsFunc(nodes, func(node importer.VM) bool { return node.VirtualMachine == vm.VirtualMachine })
		if vm.K3s.GetInstallation() != nil && !isNode {
			names = append(names, fmt.Sprintf("VM %d on %s", vm.GetVmid(), vm.Host.GetName()))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "Left alone, because their k3s is not part of this cluster: " + strings.Join(names, ", ") + "."
}

// askRange asks for the addresses of a new cluster. No host knows which addresses the router gives out.
func (in *installation) askRange(ctx context.Context, d *firstspec.Dotenv, found *firstspec.Found) error {
	subnet := found.LANSubnet(d)
	if in.yes || !in.env.InIsTerm || !subnet.IsValid() {
		return nil
	}

	in.sayf("\nThe new VMs need addresses in %s that your DHCP server does not give out.", subnet)
	return askUntilValid(ctx, in.env, "Range, as FIRST-LAST, or empty for DHCP: ", func(answer string) error {
		found.Observed.Range = answer
		sp, faults := spec.Parse(in.setup.spec, firstspec.Make(in.setup.fleet, d, found))
		if i := slices.IndexFunc(faults, func(f spec.Fault) bool { return strings.HasPrefix(f.Path, "networks.") }); i >= 0 {
			return errors.New(faults[i].Message)
		}
		if answer != "" && len(faults) == 0 && !sp.Open.Ranges[spec.DefaultNetwork].Within(subnet) {
			return fmt.Errorf("%s is not in %s", answer, subnet)
		}
		return nil
	})
}
