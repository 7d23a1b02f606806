package records

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestFaultCountsOnlyObservedTime(t *testing.T) {
	down := []*homelabv1.AddOnFault{{Name: "coredns", Grace: durationpb.New(5 * time.Minute)}}
	var c ClusterCheck
	for _, elapsed := range []time.Duration{time.Hour, time.Hour, time.Minute, time.Minute} {
		c.ObserveFaults(down, nil, elapsed)
		expect.Equal(t, "lasting faults", len(c.LastingFaults()), 0)
	}

	c.ObserveFaults(down, nil, time.Minute)
	expect.Equal(t, "lasting faults after five minutes", len(c.LastingFaults()), 1)
	c.ObserveFaults(nil, nil, time.Minute)
	expect.Equal(t, "faults after the cure", len(c.Faults), 0)
}

func TestRejectedManifestIsRecordedWithoutItsError(t *testing.T) {
	var c ClusterCheck
	c.ObserveFaults([]*homelabv1.AddOnFault{{Kind: homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_REJECTED, Name: "web", Reason: "a secret"}}, nil, 0)
	c.ObserveFaults(nil, []string{"web"}, time.Minute)
	expect.Equal(t, "reason", c.LastingFaults()[0].GetReason(), "")
}

func TestHostPathStaysWhileItsWorkloadNamesIt(t *testing.T) {
	var c ClusterCheck
	for _, step := range []struct{ node, path, want string }{
		{"a", "/opt/ha", "[{ha a /opt/ha false}]"},
		{"a", "/opt/ha", "[{ha a /opt/ha false}]"},
		{"", "/opt/ha", "[{ha a /opt/ha true}]"},
		{"b", "/opt/ha", "[{ha a /opt/ha true} {ha b /opt/ha false}]"},
		{"", "/dev/zigbee", "[]"},
	} {
		c.ObserveHostPaths([]*homelabv1.HostPathData{{Name: "ha", Node: step.node, Path: step.path}})
		expect.Equal(t, "folders", fmt.Sprint(c.HostPaths), step.want)
	}
}
