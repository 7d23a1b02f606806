package workload_test

import (
	"fmt"
	"testing"

	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestDataIsRetainedOnlyIfAllOfItIsOnRetainedDisks(t *testing.T) {
	withMount := func(folder string, readOnly bool) string {
		return fmt.Sprintf(`spec: {volumes: [{persistentVolumeClaim: {claimName: local}}, {name: v, hostPath: {path: %s}}],
  containers: [{volumeMounts: [{name: v, readOnly: %t}]}]}`, folder, readOnly)
	}

	for name, tc := range map[string]struct {
		pod    []string
		folder string
		lost   []string
		want   bool
	}{
		"a claim on the disk":           {pod: []string{onLocal}, folder: "/data/pvc-1", want: true},
		"a claim beside the disk":       {pod: []string{onLocal}, folder: "/database"},
		"a path that leaves the disk":   {pod: []string{onLocal}, folder: "/data/../srv"},
		"a claim that the plan loses":   {pod: []string{onLocal}, folder: "/data/pvc-1", lost: []string{"home/local"}},
		"a claim of a storage system":   {pod: []string{onLonghorn}, folder: "/data/pvc-1"},
		"no claim":                      {folder: "/data/pvc-1"},
		"a storage pod with a claim":    {pod: []string{onLocal, "spec: {priority: 1000000000}"}, folder: "/data/pvc-1"},
		"a hostPath on the disk":        {pod: []string{withMount("/data/wal", false)}, folder: "/data/pvc-1", want: true},
		"a hostPath on the system disk": {pod: []string{withMount("/srv/wal", true)}, folder: "/data/pvc-1"},
		"a system folder with writes":   {pod: []string{withMount("/etc/db", false)}, folder: "/data/pvc-1"},
		"the time zone":                 {pod: []string{withMount("/etc/localtime", true)}, folder: "/data/pvc-1", want: true},
		"a device":                      {pod: []string{withMount("/dev/dri", false)}, folder: "/data/pvc-1", want: true},
	} {
		c := twoNodes("", "", pods{wt.Pod("db-1", "a", tc.pod...)})
		c.Volumes[1].Spec.HostPath.Path = tc.folder
		c.Budgets = budgets{wt.Budget("db", 1, 1, 1)}
		recreation := drainOfA()
		recreation.RetainedMounts = []string{"/data"}
		recreation.LostClaims = tc.lost

		expect.Equal(t, name, c.Impact(recreation).GetBudgets()[0].GetDataRetained(), tc.want)
	}
}
