package k3s

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"strconv"
	"time"
)

const (
	// annoCrash is "true" at a Deployment whose new pods crash. They recover when it is removed.
	annoCrash = "lab.homelab/crash"
	// annoLowestReady is the lowest number of Ready pods since a Deployment was first complete.
	annoLowestReady = "lab.homelab/lowest-ready"
	// annoEvictedInService names the last pod of a Deployment that was evicted while it got requests.
	annoEvictedInService = "lab.homelab/evicted-in-service"

	labelHash  = "pod-template-hash"
	coreDNSKey = "kube-system/coredns"
)

// deployment is a Deployment. Its template never changes. ReplicaSets and StatefulSets have the same fields, and are
// derived when they are read.
type deployment struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Meta       meta   `json:"metadata"`
	Spec       struct {
		Replicas *uint16   `json:"replicas"`
		Selector *selector `json:"selector,omitempty"`
		Strategy struct {
			Type          string          `json:"type,omitempty"`
			RollingUpdate json.RawMessage `json:"rollingUpdate,omitempty"`
		} `json:"strategy"`
		Template struct {
			Meta struct {
				Labels      map[string]string `json:"labels,omitempty"`
				Annotations map[string]string `json:"annotations,omitempty"`
			} `json:"metadata"`
			Spec podSpec `json:"spec"`
		} `json:"template"`
	} `json:"spec"`
	Status struct {
		Generation int `json:"observedGeneration"`
		Replicas   int `json:"replicas,omitempty"`
		Ready      int `json:"readyReplicas,omitempty"`
	} `json:"status"`
}

func (d *deployment) metadata() *meta { return &d.Meta }
func (d *deployment) replicas() int   { return int(*d.Spec.Replicas) }
func (d *deployment) hash() string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(d.Meta.key())))
}

func (d *deployment) asOwner() []owner {
	return []owner{{APIVersion: d.APIVersion, Kind: d.Kind, Name: d.Meta.Name, UID: d.Meta.UID, Controller: true}}
}

func (d *deployment) annotate(key, value string) {
	d.Meta.Annotations = patchMap(d.Meta.Annotations, map[string]*string{key: &value})
}

func (d *deployment) replicaSet() *deployment {
	set := *d
	set.Kind = "ReplicaSet"
	set.Meta.Name += "-" + d.hash()
	set.Meta.UID += "-set"
	set.Meta.Owners = d.asOwner()
	set.Meta.Labels = map[string]string{labelHash: d.hash()}
	maps.Copy(set.Meta.Labels, d.Spec.Template.Meta.Labels)
	return &set
}

func (w *workloads) replicaSets() []*deployment {
	var sets []*deployment
	for _, d := range w.Deployments {
		sets = append(sets, d.replicaSet())
	}
	return sets
}

func (w *workloads) addDeployment(d *deployment, now time.Time) {
	d.APIVersion = "apps/v1"
	d.Kind = "Deployment"
	d.Meta.stamp(now)
	d.Spec.Replicas = cmp.Or(d.Spec.Replicas, new(uint16(1)))
	d.Spec.Strategy.Type = cmp.Or(d.Spec.Strategy.Type, "RollingUpdate")
	w.Deployments = append(w.Deployments, d)
}

func (d *deployment) podPrefix() string { return d.Meta.Name + "-" + d.hash() + "-" }

func (d *deployment) hasReleased(p *pod) bool {
	return p.Lab.Creator == "" && p.Meta.GenerateName == d.podPrefix()
}

// claimPods does what a ReplicaSet does: it releases the pods that its selector no longer matches, and adopts those that it does.
func (w *workloads) claimPods(d *deployment) {
	for _, p := range w.Pods {
		switch matches := p.Meta.Labels[labelHash] == d.hash(); {
		case !matches && p.Lab.Creator == d.Meta.UID:
			p.Lab.Creator = ""
			p.Meta.Owners = nil
		case matches && d.hasReleased(p):
			p.Lab.Creator = d.Meta.UID
			p.Meta.Owners = d.replicaSet().asOwner()
		}
	}
}

// syncReplicas creates the pods that a Deployment lacks, and deletes those beyond its replicas.
func (w *workloads) syncReplicas(d *deployment, now time.Time) {
	crashes := d.Meta.Annotations[annoCrash] == "true"
	w.claimPods(d)
	pods := w.podsOf(d.Meta)
	notReady := filter(pods, func(p *pod) bool { return !p.isReady() })
	for i, p := range append(filter(pods, (*pod).isReady), notReady...) {
		switch {
		case i >= d.replicas():
			p.terminate(now)
		case p.Lab.Crashes && !crashes:
			p.Lab.Crashes = false
			p.Lab.Started = now
		}
	}

	set := d.replicaSet()
	for range d.replicas() - len(pods) {
		m := meta{
			Name: fmt.Sprintf("%s-%05d", set.Meta.Name, w.Serial), GenerateName: d.podPrefix(), Namespace: d.Meta.Namespace,
			Labels: maps.Clone(set.Meta.Labels), Annotations: d.Spec.Template.Meta.Annotations, Owners: set.asOwner(),
		}
		w.addPod(&pod{Meta: m, Spec: d.Spec.Template.Spec, Lab: podRecord{Creator: d.Meta.UID, Crashes: crashes}}, now)
	}
}

// updateStatus sets the Deployment's status and annoLowestReady from its pods. Released pods count while a Service selects them.
func (d *deployment) updateStatus(pods, released []*pod) {
	d.Status.Generation = d.Meta.Generation
	d.Status.Replicas = len(pods)
	d.Status.Ready = countHealthy(pods)
	lowest, err := strconv.Atoi(d.Meta.Annotations[annoLowestReady])
	firstComplete := err != nil && d.Status.Ready == d.replicas()
	serving := d.Status.Ready + countHealthy(released)
	if firstComplete || serving < lowest {
		d.annotate(annoLowestReady, strconv.Itoa(serving))
	}
}

// deployCoreDNS adds k3s's Deployment, or removes it if it is disabled. Unlike k3s's, its pod has no grace period, so
// that no drain waits for it.
func (w *workloads) deployCoreDNS(c cluster) {
	if !c.coreDNS {
		w.Deployments = without(w.Deployments, coreDNSKey)
		return
	}
	if _, found := find(w.Deployments, coreDNSKey); found {
		return
	}

	labels := map[string]string{"k8s-app": "kube-dns"}
	d := &deployment{Meta: meta{Name: "coredns", Namespace: "kube-system", Labels: labels}}
	d.Spec.Selector = &selector{Labels: labels}
	d.Spec.Template.Meta.Labels = labels
	d.Spec.Template.Spec = podSpec{
		NodeSelector: map[string]string{"kubernetes.io/os": "linux"},
		Tolerations:  []toleration{{Key: "CriticalAddonsOnly", Operator: "Exists"}, {Key: labelControl, Operator: "Exists", Effect: "NoSchedule"}},
		GraceSeconds: new(0),
		Containers:   []container{{Name: "coredns", Image: "rancher/mirrored-coredns-coredns", Readiness: &probe{}}},
	}
	w.addDeployment(d, c.now)

	dns := &service{Meta: meta{Name: "kube-dns", Namespace: "kube-system"}}
	dns.Spec.Selector = labels
	w.addService(dns, c.now)
}
