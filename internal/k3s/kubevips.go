package k3s

import (
	"cmp"
	"path"
	"strconv"
	"strings"
)

// AllDaemonSets is the collection in which the user's own kube-vip is found.
const AllDaemonSets Collection = "/apis/apps/v1/daemonsets"

// DaemonSet has the fields that identify a kube-vip, in JSON or YAML.
type DaemonSet struct {
	Metadata struct {
		Namespace, Name string
		Annotations     map[string]string
	}
	Spec struct {
		Template struct {
			Spec struct{ Containers []vipContainer }
		}
	}
}

type vipContainer struct {
	Image string
	Env   []struct{ Name, Value string }
}

// apiAddress returns the address at which a kube-vip provides the API, or "".
func (c vipContainer) apiAddress() string {
	env := map[string]string{}
	for _, e := range c.Env {
		env[e.Name] = e.Value
	}

	if enabled, _ := strconv.ParseBool(env["cp_enable"]); !enabled {
		return ""
	}
	return cmp.Or(env["address"], env["vip_address"])
}

// ForeignKubeVIPs returns the kube-vips that are not from k3s.endpoint.vip, in the form of NodesView.kube_vips.
func ForeignKubeVIPs(sets []DaemonSet) map[string]string {
	found := map[string]string{}
	for _, d := range sets {
		if d.Metadata.Annotations["objectset.rio.cattle.io/owner-name"] == vipAddon {
			continue
		}
		for _, c := range d.Spec.Template.Spec.Containers {
			if strings.HasPrefix(path.Base(c.Image), "kube-vip") {
				found[path.Join(d.Metadata.Namespace, d.Metadata.Name)] = c.apiAddress()
			}
		}
	}
	return found
}

// KubeVIPInterfaces returns the interfaces that kube-vips name.
func KubeVIPInterfaces(sets []DaemonSet) (names []string) {
	for _, d := range sets {
		for _, c := range d.Spec.Template.Spec.Containers {
			for _, e := range c.Env {
				if e.Name == "vip_interface" && e.Value != "" {
					names = append(names, e.Value)
				}
			}
		}
	}
	return names
}

// KubeVIPs is ForeignKubeVIPs for k3s.manifests.
func (x Extras) KubeVIPs() map[string]string {
	var sets []DaemonSet
	for _, text := range x.Manifests {
		if !strings.Contains(text, "kube-vip") {
			continue // parsing can be slow
		}
		objects, _ := ObjectsIn(text)
		for _, o := range objects {
			var d DaemonSet
			if o.Kind == "DaemonSet" && o.node.Decode(&d) == nil {
				sets = append(sets, d)
			}
		}
	}
	return ForeignKubeVIPs(sets)
}

// IsSharedVIPObject reports whether an object is part of the RBAC in kube-vip's documentation.
func (id ObjectID) IsSharedVIPObject() bool {
	return id == "serviceaccount/kube-system/kube-vip" || strings.Contains(string(id), "/system:kube-vip-")
}
