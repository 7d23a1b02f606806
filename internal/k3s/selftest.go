package k3s

// The functions of this file return the arguments of "k3s kubectl" for hlctl selftest.

// CreateConfigMap creates an empty ConfigMap in the namespace default. It fails if the name is taken.
func CreateConfigMap(name string) []string {
	return []string{"create", "configmap", name, "--namespace=default"}
}

// ListConfigMaps prints a line "configmap/NAME" for each ConfigMap in the namespace default, also for Kubernetes' own.
func ListConfigMaps() []string {
	return []string{"get", "configmaps", "-o", "name", "--namespace=default"}
}
