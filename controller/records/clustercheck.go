package records

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// longestGap is the most that the time between two checks counts, because the cluster may have been off.
const longestGap = 2 * time.Minute

// ClusterCheck is what the periodic checks know of the inside of a cluster.
type ClusterCheck struct {
	Faults       []Fault       `json:"faults,omitempty"`
	Applications []Application `json:"applications,omitempty"`
	// Unknown says why the last check of the Faults and the Applications has failed.
	Unknown   string     `json:"unknown,omitempty"`
	HostPaths []HostPath `json:"hostPaths,omitempty"`
	// DataUnknown is true in the state of a plan for which the HostPaths could not be read. They are then from an earlier reading.
	DataUnknown bool `json:"-"`
	// Replicated are the workloads of operators that have several pods with claims, as NAMESPACE/NAME.
	Replicated []string `json:"replicated,omitempty"`
	// Charts are the cluster's HelmCharts that come from a repository, as they were last read for a plan.
	Charts []*homelabv1.HelmChart `json:"charts,omitempty"`
	// ChartsUnknown says, in the state of a plan, why the Charts could not be read.
	ChartsUnknown string `json:"-"`
}

// Equal reports whether two records have the same content.
func (c *ClusterCheck) Equal(other ClusterCheck) bool {
	sameFaults := slices.EqualFunc(c.Faults, other.Faults, func(a, b Fault) bool { return a.Lasted == b.Lasted && proto.Equal(a.Fault, b.Fault) })
	sameApplications := slices.EqualFunc(c.Applications, other.Applications, Application.equal)
	return sameFaults && sameApplications && c.Unknown == other.Unknown && c.HasSameData(other) && c.HasSameCharts(other)
}

// HasSameCharts reports whether two records agree on the charts.
func (c *ClusterCheck) HasSameCharts(other ClusterCheck) bool {
	return c.ChartsUnknown == other.ChartsUnknown && slices.EqualFunc(c.Charts, other.Charts, func(a, b *homelabv1.HelmChart) bool { return proto.Equal(a, b) })
}

// HasSameData reports whether two records agree on where workloads keep data.
func (c *ClusterCheck) HasSameData(other ClusterCheck) bool {
	return c.DataUnknown == other.DataUnknown && slices.Equal(c.HostPaths, other.HostPaths) && slices.Equal(c.Replicated, other.Replicated)
}

// Fault is a fault of an add-on. Lasted counts only the time in which it was observed, up to its grace period.
type Fault struct {
	Fault  *homelabv1.AddOnFault `json:"fault"`
	Lasted time.Duration         `json:"lasted"`
}

// ObserveFaults replaces the faults with those that a check has found, some time after the last check. A manifest that is pending
// keeps its fault.
func (c *ClusterCheck) ObserveFaults(found []*homelabv1.AddOnFault, pending []string, elapsed time.Duration) {
	next := xslices.Filter(c.Faults, func(old Fault) bool { return old.isOfManifest() && slices.Contains(pending, old.Fault.GetName()) })
	for _, seen := range found {
		fault := Fault{Fault: proto.CloneOf(seen)}
		if fault.isOfManifest() {
			fault.Fault.Reason = ""
		}
		for _, old := range c.Faults {
			if old.Fault.GetName() == seen.GetName() && old.isOfManifest() == fault.isOfManifest() {
				fault.Lasted = min(old.Lasted+min(elapsed, longestGap), seen.GetGrace().AsDuration())
			}
		}
		next = append(next, fault)
	}

	c.Faults = next
	c.Unknown = ""
}

func (f Fault) isOfManifest() bool {
	return f.Fault.GetKind() == homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_REJECTED
}

// LastingFaults returns the faults that have outlasted their grace period.
func (c *ClusterCheck) LastingFaults() (all []*homelabv1.AddOnFault) {
	for _, f := range c.Faults {
		if f.Lasted >= f.Fault.GetGrace().AsDuration() {
			all = append(all, f.Fault)
		}
	}
	return all
}

// HostPath is a folder of a Node in which a workload keeps data.
type HostPath struct {
	Workload string `json:"workload"`
	Node     string `json:"node"`
	Path     string `json:"path"`
	// Unused is true if the workload still names the folder, but has no pod on the Node.
	Unused bool `json:"unused,omitempty"`
}

// HostPathPrefix begins the VolumeName of a HostPath. No PersistentVolume can have such a name.
const HostPathPrefix = "hostPath:"

// VolumeName returns the name under which the folder is listed among the persistent volumes.
func (h HostPath) VolumeName() string {
	return fmt.Sprintf("%s%.4x", HostPathPrefix, sha256.Sum256([]byte(h.Node+h.Path)))
}

// ObserveHostPaths replaces the folders with those of a CheckClusterResponse. The files outlive their pod, so a folder stays while
// its workload names it.
func (c *ClusterCheck) ObserveHostPaths(found []*homelabv1.HostPathData) {
	var used, unused []HostPath
	for _, seen := range found {
		if seen.GetNode() != "" {
			used = append(used, HostPath{Workload: seen.GetName(), Node: seen.GetNode(), Path: seen.GetPath()})
		}
	}
	for _, old := range c.HostPaths {
		if slices.ContainsFunc(found, func(seen *homelabv1.HostPathData) bool {
			return seen.GetName() == old.Workload && seen.GetPath() == old.Path
		}) {
			old.Unused = true
			unused = append(unused, old)
		}
	}

	all := slices.Concat(used, unused)
	slices.SortStableFunc(all, func(a, b HostPath) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Node, b.Node)) })
	c.HostPaths = slices.CompactFunc(all, func(a, b HostPath) bool { return a.Path == b.Path && a.Node == b.Node })
}
