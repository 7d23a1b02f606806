package importer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// Inspect reads the k3s in VMs of one host.
type Inspect func(host string, vmids []int32) (map[int32]*homelabv1.K3SLook, error)

// ProbeVMs is ReadK3s through the controller.
func ProbeVMs(ctx context.Context, cl *client.Client, vms []VM, file *File, from Inventory) error {
	c, err := cl.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	ReadK3s(vms, file, from, func(host string, vmids []int32) (map[int32]*homelabv1.K3SLook, error) {
		resp, err := client.Ask(ctx, c.InspectK3S, &controllerv1.InspectK3SRequest{Host: host, Vmids: vmids})
		return resp.GetK3S(), err
	})
	return ctx.Err()
}

// ReadK3s probes the VMs, except the nodes that homelab has created. If any VM may have k3s, it also probes
// the file's servers, which identify the file's cluster.
func ReadK3s(vms []VM, file *File, from Inventory, inspect Inspect) {
	anyK3s := false
	for i, vm := range vms {
		if vm.wasCreatedByHomelab() {
			continue
		}
		vms[i].K3s = inspect.inspectVM(vm.Host.GetName(), vm.GetVmid())
		anyK3s = anyK3s || vms[i].K3s.GetInstallation() != nil || !fact.IsYes(vms[i].K3s.GetLooked())
	}
	if !anyK3s || file.Spec == nil {
		return
	}

	known := map[string]*controllerv1.GuestStatus{}
	for _, g := range from.statusOfSpec(file.Spec).GetGuests() {
		known[g.GetName()] = g
	}

	for name, g := range file.Spec.Guests {
		host := cmp.Or(known[name].GetHost(), g.Host)
		vmid := cmp.Or(known[name].GetVmid(), int32(g.VMID))
		if g.IsServer() && host != "" && vmid != 0 {
			server := inspect.inspectVM(host, vmid)
			file.clusters = append(file.clusters, server.GetInstallation().GetCaHash())
			file.nodes = append(file.nodes, server.GetNodes().GetNodes()...)
		}
	}
}

func (inspect Inspect) inspectVM(host string, vmid int32) *homelabv1.K3SLook {
	found, err := inspect(host, []int32{vmid})
	if err != nil {
		why := human.FirstLine(err.Error())
		return &homelabv1.K3SLook{Looked: fact.Unknown(why)}
	}
	return found[vmid]
}

func (g *Guest) installation() *homelabv1.K3SInstallation { return g.VM.K3s.GetInstallation() }

func (g *Guest) role() k3s.Role { return k3s.RoleOf(g.installation().GetRole()) }

// describeCluster gives the guests that are nodes of the Spec's cluster their roles and settings. cluster is the hash of its CA, and
// status is that cluster as the controller sees it, or nil.
func (im *Import) describeCluster(cluster string, status *controllerv1.ClusterStatus) {
	var nodes []*Guest
	var unread []string
	for _, g := range im.Guests {
		switch in := g.installation(); {
		case g.VM.K3s != nil && !fact.IsYes(g.VM.K3s.GetLooked()):
			g.note(uncheckedNote+"%s", g.VM.K3s.GetLooked().GetReason())
			if g.VM.isNode {
				im.Findings = append(im.Findings, fmt.Sprintf("%s is the k3s %s %s, but could not be read: %s.",
					g.Name, k3s.RoleOf(g.VM.Role), g.VM.Node, g.VM.K3s.GetLooked().GetReason()))
			} else {
				unread = append(unread, g.Name)
			}
		case in == nil:
		case in.GetCaHash() == "":
			g.note("the VM has a k3s %s that homelab cannot manage: %s", g.role(), cmp.Or(strings.Join(in.GetObstacles(), "; "), "k3s has never run"))
		case in.GetCaHash() == cluster:
			nodes = append(nodes, g)
		case cluster == "" && len(im.file.clusters) > 0 && cmp.Or(im.file.clusters...) == "":
			g.note(uncheckedNote + "its cluster is unknown, because no server of the Spec responds")
			im.Findings = append(im.Findings, "Import "+g.Name+" again when a server of the Spec and its QEMU guest agent run.")
		default:
			g.note("the VM runs a k3s %s of another cluster, so it has no role here and is restarted without a drain", g.role())
		}
	}

	if len(nodes) > 0 {
		im.writeNodes(nodes, status.GetNodes())
	}
	if len(unread) > 0 {
		im.Findings = append(im.Findings, fmt.Sprintf("Could not check %s for k3s. To import a k3s node, start the VM and its QEMU guest agent, then import it again.", human.Abbreviate(unread, 5)))
	}
}

// hasCluster reports whether the file has nodes already. Their shared settings are then not changed.
func (f File) hasCluster() bool {
	if f.Spec == nil || f.Spec.K3s == nil {
		return false
	}
	return f.Spec.K3s.Existing != nil || slices.ContainsFunc(slices.Collect(maps.Values(f.Spec.Guests)), (*spec.Guest).IsServer)
}

// writeNodes writes the entries of the nodes, and the section k3s. listed are Nodes that are known already.
func (im *Import) writeNodes(nodes []*Guest, listed []*homelabv1.Node) {
	byName := map[string]*homelabv1.Node{}
	for _, g := range nodes {
		listed = slices.Concat(listed, g.VM.K3s.GetNodes().GetNodes())
	}
	for _, n := range listed {
		byName[n.GetName()] = n
	}

	shared := sharedSettings(nodes, byName)
	if im.file.hasCluster() {
		shared = im.file.Spec.K3s
	} else {
		if explicit := cmp.Or(im.file.Spec, &spec.Spec{}).K3s; explicit != nil {
			shared.Version = cmp.Or(explicit.Version, shared.Version)
		}
		shared.Endpoint = im.describeKubeVIPs(nodes, k3s.SettingValues(shared.Config["tls-san"]))
		writeShared(ensureMapping(im.adds, "k3s"), shared)
	}
	for _, g := range nodes {
		name := g.installation().GetNodeName()
		g.writeNode(shared, byName[name])
		g.noteLimits(shared)
		if version := g.version(byName); shared.Version != "" && version != shared.Version {
			im.reportOnGuest(g, "runs k3s "+version+", but k3s.version is "+shared.Version)
		}
		if ignored := g.installation().GetIgnored(); len(ignored) > 0 {
			im.reportOnGuest(g, "has settings that k3s ignores, and that a takeover drops: "+strings.Join(ignored, ", "))
		}
		delete(byName, name)
	}

	for _, g := range im.Guests {
		if g.VM.isNode {
			delete(byName, g.VM.Node)
		}
	}

	im.Findings = slices.Insert(im.Findings, 0, "Found k3s on "+strings.Join(describeNodes(nodes), ", ")+".")
	if len(byName) > 0 && !im.file.hasCluster() {
		others := strings.Join(slices.Sorted(maps.Keys(byName)), ", ")
		im.Findings = append(im.Findings, "These nodes are not imported and remain unmanaged: "+others+". Servers among them still count towards the etcd quorum.")
	}
}

// reportOnGuest says something about a guest both in the file and on the screen.
func (im *Import) reportOnGuest(g *Guest, predicate string) {
	g.note("the node %s", predicate)
	im.Findings = append(im.Findings, g.Name+" "+predicate+".")
}

var datastoreNames = map[homelabv1.Datastore]string{
	homelabv1.Datastore_DATASTORE_ETCD:     " on embedded etcd",
	homelabv1.Datastore_DATASTORE_SQLITE:   " on SQLite",
	homelabv1.Datastore_DATASTORE_EXTERNAL: " on an external database",
}

func describeNodes(nodes []*Guest) (all []string) {
	for _, g := range nodes {
		all = append(all, fmt.Sprintf("%s (%s%s)", g.Name, g.role(), datastoreNames[g.VM.K3s.GetDatastore()]))
	}
	return all
}
