package k3s

import (
	"errors"
	"fmt"
	"slices"
)

// NodesAndVolumes is the kubectl call that lists Nodes and persistent volumes together, for
// ParseNodes and ParseLocalClaims. A second call would cost a small guest another half second of
// CPU time.
const NodesAndVolumes = "k3s kubectl get nodes,persistentvolumes -o json --show-managed-fields"

// object holds the parts of a Node or a PersistentVolume that we need.
type object struct {
	Kind     string `json:"kind"`
	Metadata struct {
		Name   string            `json:"name"`
		Labels map[string]string `json:"labels"`
	} `json:"metadata"`
	Spec struct {
		Claim struct {
			Namespace string `json:"namespace"`
			Name      string `json:"name"`
		} `json:"claimRef"`
		HostPath *struct{} `json:"hostPath"`
		CSI      *struct{} `json:"csi"`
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

// ParseLocalClaims reads the output of NodesAndVolumes. For each Node, it returns the claims
// (namespace/name, sorted) whose volumes exist only on that Node, so that their data is lost with
// its disk. k3s's local-path provisioner creates such volumes, and so do others that keep data on
// the Node (OpenEBS, TopoLVM). A hostPath volume that names no Node can be on any of them, so it
// counts for all.
func ParseLocalClaims(data []byte) (map[string][]string, error) {
	var list struct {
		Kind  string    `json:"kind"`
		Items *[]object `json:"items"`
	}
	if err := decodeJSON(string(data), &list); err != nil {
		return nil, fmt.Errorf("list of persistent volumes: %w", err)
	}
	if list.Items == nil || list.Kind != "List" {
		return nil, errors.New("list of persistent volumes: it is none")
	}
	claims := map[string][]string{}
	for _, v := range *list.Items {
		// The volume of a deleted claim is Released.
		if v.Kind != "PersistentVolume" || v.Status.Phase != "Bound" {
			continue
		}
		on := v.nodes(*list.Items)
		bound := len(v.Spec.Affinity.Required.Terms) > 0
		if v.Spec.HostPath == nil && (!bound || len(on) != 1 || v.inZone()) {
			continue // storage outside the Node, or its Node is gone
		}
		for _, node := range on {
			claims[node] = append(claims[node], v.Spec.Claim.Namespace+"/"+v.Spec.Claim.Name)
		}
	}
	for _, names := range claims {
		slices.Sort(names)
	}
	return claims, nil
}

// inZone reports whether a CSI driver bound the volume to a zone or a region, and not to a Node. The
// Proxmox CSI plugin keeps such a volume on the host, even if that has only one Node.
func (v object) inZone() bool {
	for _, t := range v.Spec.Affinity.Required.Terms {
		if len(t.Fields) > 0 || slices.ContainsFunc(t.Labels, func(r requirement) bool { return r.Key != ZoneLabel && r.Key != RegionLabel }) {
			return false
		}
	}
	return v.Spec.CSI != nil
}

// nodes returns the names of the Nodes that can use the volume.
func (v object) nodes(all []object) []string {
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
			matches = matches || labels && fields
		}
		if matches {
			names = append(names, n.Metadata.Name)
		}
	}
	return names
}
