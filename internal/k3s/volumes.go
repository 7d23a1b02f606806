package k3s

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"time"
)

// NodesAndVolumes is the kubectl call that lists Nodes and persistent volumes together, for
// ParseNodes and ParseVolumes. A second call would cost a small guest another half second of
// CPU time.
const NodesAndVolumes = "k3s kubectl get nodes,persistentvolumes -o json --show-managed-fields"

// object holds the parts of a Node or a PersistentVolume that we need.
type object struct {
	Kind     string `json:"kind"`
	Metadata struct {
		Name    string            `json:"name"`
		Labels  map[string]string `json:"labels"`
		Created time.Time         `json:"creationTimestamp"`
	} `json:"metadata"`
	Spec struct {
		Claim struct {
			Namespace string `json:"namespace"`
			Name      string `json:"name"`
		} `json:"claimRef"`
		HostPath *nodeFolder `json:"hostPath"`
		Local    *nodeFolder `json:"local"`
		CSI      *struct{}   `json:"csi"`
		Affinity struct {
			Required struct {
				Terms []struct {
					Labels []requirement `json:"matchExpressions"`
					Fields []requirement `json:"matchFields"`
				} `json:"nodeSelectorTerms"`
			} `json:"required"`
		} `json:"nodeAffinity"`
	} `json:"spec"`
	Status struct {
		Phase string `json:"phase"`
	} `json:"status"`
}

// nodeFolder is where a volume lies on its Node.
type nodeFolder struct {
	Path string `json:"path"`
}

// requirement is one condition on a label or field of a Node.
type requirement struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values"`
}

// excludes reports whether the requirement rules out a Node with that value. It handles only the
// operator In, which local volumes use to name their Node.
func (r requirement) excludes(value string) bool {
	return r.Operator == "In" && !slices.Contains(r.Values, value)
}

// A LocalVolume is a bound volume whose data is lost with the disks of one machine.
type LocalVolume struct {
	// Node may be gone. It is empty for a hostPath that names no Node, and so can be on any.
	Node    string
	Claim   string // namespace/name
	Path    string // empty for a volume of a CSI driver
	Name    string // of the PersistentVolume
	Created time.Time
}

// VolumeKeys is the prefix of the PersistentVolumes' keys in etcd. Their names follow it.
const VolumeKeys = "/registry/persistentvolumes/"

// Volumes are the persistent volumes of a cluster.
type Volumes struct {
	// Local is sorted by claim. k3s's local-path provisioner creates such volumes, and so do others that keep data on the
	// Node (OpenEBS, TopoLVM).
	Local []LocalVolume
	// Unbound has the volumes that are released, or have no claim yet. Those that are not local have no Node and no Path.
	Unbound []LocalVolume
	// Claims has the claims of all bound volumes, by the volume's name.
	Claims map[string]string
}

// ParseVolumes reads the output of NodesAndVolumes.
func ParseVolumes(data []byte) (Volumes, error) {
	items, err := parseObjectList(data)
	if err != nil {
		return Volumes{}, err
	}

	all := Volumes{Claims: map[string]string{}}
	for _, v := range items {
		var local []LocalVolume
		folder := cmp.Or(v.Spec.Local, v.Spec.HostPath, &nodeFolder{})
		for _, node := range v.nodesWithData(items) {
			local = append(local, LocalVolume{Node: node, Claim: v.claim(), Path: folder.Path, Name: v.Metadata.Name, Created: v.Metadata.Created})
		}

		switch {
		case v.Kind != "PersistentVolume":
		case v.Status.Phase == "Bound":
			all.Claims[v.Metadata.Name] = v.claim()
			all.Local = append(all.Local, local...)
		case len(local) > 0:
			all.Unbound = append(all.Unbound, local...)
		default:
			all.Unbound = append(all.Unbound, LocalVolume{Claim: v.claim(), Name: v.Metadata.Name})
		}
	}

	slices.SortStableFunc(all.Local, func(a, b LocalVolume) int { return cmp.Compare(a.Claim, b.Claim) })
	return all, nil
}

func parseObjectList(data []byte) ([]object, error) {
	var list struct {
		Kind  string    `json:"kind"`
		Items *[]object `json:"items"`
	}
	if err := decodeJSON(string(data), &list); err != nil {
		return nil, fmt.Errorf("list of persistent volumes: %w", err)
	}
	if list.Items == nil || list.Kind != "List" {
		return nil, errors.New("list of persistent volumes: the response is not a list")
	}
	return *list.Items, nil
}

// claim returns the claim that a volume is or was bound to, or "".
func (v object) claim() string { return path.Join(v.Spec.Claim.Namespace, v.Spec.Claim.Name) }

// nodesWithData returns the names of the Nodes whose disks may hold the volume's data. It returns none for storage outside
// the Nodes.
func (v object) nodesWithData(all []object) []string {
	isHostPath := v.Spec.HostPath != nil
	bound := len(v.Spec.Affinity.Required.Terms) > 0
	switch {
	case isHostPath && !bound:
		return []string{""}
	case !bound, v.isBoundToZone():
		return nil
	}

	on := v.usableNodes(all)
	if len(on) == 0 || isHostPath {
		on = append(on, v.namedNodes()...)
		slices.Sort(on)
		on = slices.Compact(on)
	}
	if len(on) > 1 && !isHostPath {
		return nil
	}
	return on
}

// namedNodes returns the names by which the volume selects its Nodes. Drivers use labels of their own for that, such
// as topology.topolvm.io/node.
func (v object) namedNodes() (names []string) {
	for _, t := range v.Spec.Affinity.Required.Terms {
		for _, r := range slices.Concat(t.Labels, t.Fields) {
			if r.Operator == "In" && nodeKey.MatchString(r.Key) {
				names = append(names, r.Values...)
			}
		}
	}
	return names
}

var nodeKey = regexp.MustCompile(`(^metadata\.name|/(host|node)(name|id)?)$`)

// isBoundToZone reports whether a CSI driver bound the volume to a zone or a region, and not to a Node. The
// Proxmox CSI plugin keeps such a volume on the host, even if that has only one Node.
func (v object) isBoundToZone() bool {
	for _, t := range v.Spec.Affinity.Required.Terms {
		if len(t.Fields) > 0 || slices.ContainsFunc(t.Labels, func(r requirement) bool { return r.Key != ZoneLabel && r.Key != RegionLabel }) {
			return false
		}
	}
	return v.Spec.CSI != nil
}

// usableNodes returns the names of the Nodes that can use the volume.
func (v object) usableNodes(all []object) []string {
	terms := v.Spec.Affinity.Required.Terms
	var names []string
	for _, n := range all {
		if n.Kind != "Node" {
			continue
		}

		matches := len(terms) == 0
		for _, t := range terms {
			labels := !slices.ContainsFunc(t.Labels, func(r requirement) bool { return r.excludes(n.Metadata.Labels[r.Key]) })
			// metadata.name is the only field that matchFields supports.
			fields := !slices.ContainsFunc(t.Fields, func(r requirement) bool { return r.excludes(n.Metadata.Name) })
			matches = matches || (labels && fields)
		}
		if matches {
			names = append(names, n.Metadata.Name)
		}
	}
	return names
}
