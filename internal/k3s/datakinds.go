package k3s

import (
	"slices"
	"strings"
)

// clusterWideDataKinds are those of Kubernetes' own kinds with data that have no namespace. Deleting a CRD deletes all its objects.
var clusterWideDataKinds = []string{"namespace", "persistentvolume", "customresourcedefinition.apiextensions.k8s.io"}

// groupsWithoutData are the API groups whose objects only configure something.
var groupsWithoutData = []string{
	// Kubernetes
	"admissionregistration.k8s.io", "apiregistration.k8s.io", "certificates.k8s.io", "coordination.k8s.io", "discovery.k8s.io", "events.k8s.io",
	"flowcontrol.apiserver.k8s.io", "networking.k8s.io", "node.k8s.io", "rbac.authorization.k8s.io", "resource.k8s.io", "scheduling.k8s.io", "storage.k8s.io",
	// add-ons
	"cert-manager.io", "cilium.io", "gateway.networking.k8s.io", "metallb.io", "traefik.containo.us", "traefik.io", "upgrade.cattle.io",
}

// kindsWithoutData are the kinds that only configure something, in groups that also have kinds with data.
var kindsWithoutData = []string{
	"helmchartconfig.helm.cattle.io", "helmrepository.source.toolkit.fluxcd.io", "scheduledbackup.postgresql.cnpg.io", "pooler.postgresql.cnpg.io",
	"podmonitor.monitoring.coreos.com", "prometheusrule.monitoring.coreos.com", "servicemonitor.monitoring.coreos.com",
}

// kind returns KIND[.GROUP].
func (id ObjectID) kind() string {
	kind, _, _ := strings.Cut(string(id), "/")
	return kind
}

// StoresData reports whether deleting the object can delete user data. A custom resource can own claims, as a database or a Helm
// release does, so it counts unless its kind is known to have no data.
func (id ObjectID) StoresData() bool {
	kind := id.kind()
	if kind == "persistentvolumeclaim" || slices.Contains(clusterWideDataKinds, kind) {
		return true
	}

	_, group, _ := strings.Cut(kind, ".")
	mayBeCustom := strings.Contains(group, ".") // the group of a CRD must have a dot
	return mayBeCustom && !slices.Contains(groupsWithoutData, group) && !slices.Contains(kindsWithoutData, kind)
}

// NeedsSnapshot reports whether etcd is saved before the object is deleted. A Secret may be the only copy of a key.
func (id ObjectID) NeedsSnapshot() bool { return id.StoresData() || id.kind() == "secret" }
