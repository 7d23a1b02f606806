package k3s

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

func TestFindRejectionSplitsTheLineOfK3s(t *testing.T) {
	rows := []struct {
		name, reason string
		grace        time.Duration
	}{
		{"web", `Deployment.apps "web" is invalid: spec.selector: Required value`, 0},
		{"issuer", `no matches for kind "ClusterIssuer" in version "cert-manager.io/v1"`, 15 * time.Minute},
		{"quota", `exceeded quota`, time.Minute},
		{"secret", `namespaces "apps" not found`, 15 * time.Minute},
	}
	var failures []string
	for _, row := range rows {
		failures = append(failures, "failed to process /var/lib/rancher/k3s/server/manifests/hl-"+row.name+".yaml: "+row.reason)
	}

	for _, separator := range []string{", ", "\n"} {
		log := fmt.Appendf(nil, "level=error msg=%q\n", "Failed to process config: "+strings.Join(failures, separator))
		expect.Equal(t, "another manifest is rejected", FindRejection(log, "we") != nil, false)
		for _, row := range rows {
			fault := FindRejection(log, row.name)
			expect.Equal(t, "reason", fault.GetReason(), row.reason)
			expect.Equal(t, "grace of "+row.name, fault.GetGrace().AsDuration(), row.grace)
		}
	}
}

func TestSystemHasTheUsageOfEachMount(t *testing.T) {
	const df = "mount scsi1 /data supported\nusage 1000 300 650 32% /data\n"
	for output, want := range map[string][3]int64{
		df:                           {1000 << 10, 300 << 10, 650 << 10},
		df + "blocks 256 4096 0 0\n": {1 << 20, 300 << 10, 650 << 10},
		df + "blocks 0 0\n":          {0, 300 << 10, 650 << 10},
		"mount scsi1 /data\nusage 1000 300 650 32% /\n": {},
	} {
		m := readSystem(ParseSections([]byte("@@hl begin system\n" + output + "@@hl end system 0\n"))).GetMounts()[0]
		expect.Equal(t, output, [3]int64{m.GetSizeBytes(), m.GetUsedBytes(), m.GetFreeBytes()}, want)
	}
}
