package k3s

import "testing"

func TestCustomResourcesStoreDataUnlessKnownNotTo(t *testing.T) {
	for id, want := range map[ObjectID]bool{
		"cluster.postgresql.cnpg.io/apps/db":                   true,
		"helmrelease.helm.toolkit.fluxcd.io/photos":            true,
		"helmchart.helm.cattle.io/kube-system/photos":          true,
		"volumesnapshot.snapshot.storage.k8s.io/night":         true,
		"customresourcedefinition.apiextensions.k8s.io/a.b.io": true,
		"unknown.example.org/a":                                true,
		"persistentvolumeclaim/photos":                         true,
		"ingressroute.traefik.io/photos":                       false,
		"servicemonitor.monitoring.coreos.com/photos":          false,
		"ingress.networking.k8s.io/photos":                     false,
		"clusterrole.rbac.authorization.k8s.io/reader":         false,
		"deployment.apps/photos":                               false,
		"configmap/photos.example.org":                         false,
		"secret/key":                                           false,
	} {
		if got := id.StoresData(); got != want {
			t.Errorf("%s stores data: %t, want %t", id, got, want)
		}
	}
}
