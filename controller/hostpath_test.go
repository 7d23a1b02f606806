package controller

import (
	"errors"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplyReadsTheHostPathsBeforeItRecreatesANode(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*fakePods){
		"a new hostPath": func(apps *fakePods) {
			apps.hostPaths = []*homelabv1.HostPathData{{Name: "home/wiki", Node: "k3s-2", Path: "/srv/wiki"}}
		},
		"a failed reading": func(apps *fakePods) { apps.hostPathsErr = errors.New("kubectl timed out") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			c := newAppliedCluster(t, f)
			before := c.guestRecord(t, "k3s-2")
			f.changeApps(change)
			f.stopSecondServer()

			c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)

			expect.Equal(t, "the generation", c.guestRecord(t, "k3s-2").Generation, before.Generation)
		})
	}
}
