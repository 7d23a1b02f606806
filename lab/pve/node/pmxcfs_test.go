package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRefreshRepeatsAnInterruptedUpdateOfVMList(t *testing.T) {
	dir := t.TempDir()
	conf := filepath.Join(dir, "nodes/pve1/qemu-server/202.conf")
	list := filepath.Join(dir, ".vmlist")
	expect.NoError(t, "create the folder", os.MkdirAll(filepath.Dir(conf), 0o755))
	expect.NoError(t, "create the VM", os.WriteFile(conf, nil, 0o644))
	expect.NoError(t, "first Refresh", Refresh(dir))

	// A folder in place of the list interrupts the refresh where a kill could.
	expect.NoError(t, "destroy the VM", os.Remove(conf))
	expect.NoError(t, "save the list", os.Rename(list, list+".old"))
	expect.NoError(t, "block the list", os.Mkdir(list, 0o755))
	if err := Refresh(dir); err == nil {
		t.Fatal("Refresh succeeded, want an error")
	}
	expect.NoError(t, "unblock the list", os.Remove(list))
	expect.NoError(t, "restore the list", os.Rename(list+".old", list))

	expect.NoError(t, "last Refresh", Refresh(dir))
	text, err := os.ReadFile(list)
	expect.NoError(t, "read the list", err)
	expect.Absent(t, string(text), `"202"`)
}
