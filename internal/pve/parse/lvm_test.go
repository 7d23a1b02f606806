package parse

import "testing"

func TestLVMsErrorComesBeforeItsWarnings(t *testing.T) {
	const failure = "lvcreate 'pve/vm-151-disk-0' error:   Cannot create new thin volume, free space in thin pool pve/small reached threshold."
	stdout := `  WARNING: You have not turned on protection against thin pools running out of space.
  Logical volume "vm-151-cloudinit" created.
  WARNING: Thin pool pve/small has read-only metadata.
  WARNING: Remaining free space in metadata of thin pool pve/small is too low (100.00% >= 75.00%). Resize is recommended.
`
	if got, want := Reason(stdout, failure), failure+"; WARNING: Thin pool pve/small has read-only metadata."; got != want {
		t.Errorf("Reason = %q, want %q", got, want)
	}
}

func TestThinPoolThreshold(t *testing.T) {
	const key = "thin_pool_autoextend_threshold"
	for conf, want := range map[string]float64{"": 100, "\t# " + key + " = 70": 100, "activation { " + key + "=80 }": 80, key + " = 70\n" + key + " = 10": 50} {
		if got := ThinThreshold(conf); got != want {
			t.Errorf("ThinThreshold(%q) = %v, want %v", conf, got, want)
		}
	}
}
