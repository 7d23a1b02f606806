package k3s

import "testing"

func TestNotReadyNodeWorksOnlyIfItJustLacksCNI(t *testing.T) {
	const noCNI = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized"
	for message, want := range map[string]bool{noCNI: true, "[PLEG is not healthy, " + noCNI + "]": false, "container runtime is down": false} {
		nodes, err := ParseNodes([]byte(`{"kind":"List","items":[{"metadata":{"name":"a"},"status":{"conditions":[{"type":"Ready","status":"False","message":"` + message + `"}]}}]}`))
		if err != nil {
			t.Fatalf("ParseNodes: %v", err)
		}
		if got := nodes[0].Works(true); got != want {
			t.Errorf("%s: Works(true) = %v, want %v", message, got, want)
		}
		if nodes[0].Works(false) {
			t.Errorf("%s: Works(false) = true, want false", message)
		}
	}
}

func TestGuestAddressesExcludeCNIInterfaces(t *testing.T) {
	for name, want := range map[string]bool{"cilium_host": true, "tunl0": true, "vxlan.calico": true, "kube-ipvs0": true, "eth0": false, "ens18": false} {
		if got := isClusterInterface(name); got != want {
			t.Errorf("isClusterInterface(%q) = %v, want %v", name, got, want)
		}
	}
}

func TestExplicitDefaultChangesNothing(t *testing.T) {
	for s, want := range map[SettingChange]bool{{"cluster-cidr", "", "10.42.0.0/16"}: true, {"secrets-encryption", "false", ""}: true, {"cluster-cidr", "", "10.52.0.0/16"}: false} {
		if got := s.SameInEffect(); got != want {
			t.Errorf("SameInEffect of %v = %v, want %v", s, got, want)
		}
	}
}
