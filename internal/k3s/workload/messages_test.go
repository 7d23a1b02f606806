package workload_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestPlanWarnsOnlyOfDataInAHostPath(t *testing.T) {
	for name, tc := range map[string]struct {
		volume, more string
		warns        bool
	}{
		"a folder":             {volume: "path: /srv/wiki", warns: true},
		"a folder in /var/lib": {volume: "path: /var/lib/wiki, type: DirectoryOrCreate", warns: true},
		"a socket":             {volume: "path: /run/wiki.sock"},
		"a file":               {volume: "path: /srv/wiki, type: File", warns: true},
		"a device":             {volume: "path: /dev/dri"},
		"logs":                 {volume: "path: /var/log/wiki"},
		"the root":             {volume: "path: /"},
		"read-only":            {volume: "path: /srv/wiki", more: "spec: {containers: [{volumeMounts: [{name: d, readOnly: true}]}]}"},
		"a node selector":      {volume: "path: /srv/wiki", more: "spec: {nodeSelector: {kubernetes.io/hostname: a}}"},
		"a storage pod":        {volume: "path: /srv/wiki", more: "spec: {priority: 1000000000}"},
		"kube-system":          {volume: "path: /srv/wiki", more: "metadata: {namespace: kube-system}", warns: true},
	} {
		mount := "spec: {volumes: [{name: d, hostPath: {" + tc.volume + "}}], containers: [{volumeMounts: [{name: d}]}]}"
		c := twoNodes("", "", pods{wt.Pod("wiki-1", "a", mount, tc.more)})

		text := fmt.Sprint(workload.Warnings([]*homelabv1.Impact{c.Impact(drainOfA())}))
		expect.Equal(t, name, strings.Contains(text, "nodeSelector: {kubernetes.io/hostname: a}"), tc.warns)
	}
}

func TestPlanNamesTheAddressThatIsDown(t *testing.T) {
	c := twoNodes("status: {addresses: [{type: InternalIP, address: 192.0.2.21}]}", "", pods{wt.Pod("shop-1", "a", wt.Probed)})
	wt.Expose(c, "shop", 1)
	o := drainOfOnlyWorker(3)
	expect.Contains(t, fmt.Sprint(workload.Notes([]*homelabv1.Impact{c.Impact(o)})), "while that node is down: 192.0.2.21")

	o.KeepsContainers = true
	expect.None(t, "addresses while only k3s restarts", c.Impact(o).GetDownAddresses())
}

func TestPodThatEndedWithItsNodeHasNotCrashed(t *testing.T) {
	ago := func(d time.Duration) string { return now.Add(-d).Format(time.RFC3339) }
	node := fmt.Sprintf(`status: {conditions: [{type: Ready, status: "True", lastTransitionTime: %q}]}`, ago(10*time.Second))

	for ended, want := range map[time.Duration]homelabv1.Recovery{time.Minute: workload.Recovered, 2 * time.Second: workload.Starting} {
		status := fmt.Sprintf("status: {containerStatuses: [{state: {running: {startedAt: %q}}, lastState: {terminated: {exitCode: 137, finishedAt: %q}}}]}",
			ago(time.Second), ago(ended))
		c := twoNodes(node, "", pods{wt.Pod("shop-1", "a", status)})
		c.ForgetShutdowns()

		expect.Equal(t, fmt.Sprint("an exit ", ended, " ago"), c.States([]*homelabv1.Workload{wt.Moved("shop", 1, "a")})[0].GetRecovery(), want)
	}
}
