package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestStatusClaimsNoHealthBeforeAWarning(t *testing.T) {
	now := time.Now()
	status := problemtest.Healthy(now).Status
	status.Cluster.Applications = []*homelabv1.Application{{Name: "apps/wiki", Wanted: 1}}
	status.Cluster.Volumes = []*homelabv1.VolumeStatus{{Claim: "apps/data", Coverage: homelabv1.Coverage_COVERAGE_UNKNOWN, Reason: "the NAS is off"}}
	problems := problem.Of(status, now)
	expect.None(t, "problems", problems)

	var out strings.Builder
	statusScreen{&terminal.Terminal{Out: &out, Columns: 100, Now: time.Now}, status, problems}.show()
	expect.Contains(t, out.String(), "\n- No pod is Ready for apps/wiki\n", "apps/data: the NAS is off", "again: hlctl volumes\n")
}
