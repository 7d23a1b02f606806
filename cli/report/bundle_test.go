package report

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestBundleOmitsWhatAKubeletQuotesOfAPod(t *testing.T) {
	for log, kept := range map[string]string{
		`"ExecSync cmd from runtime service failed" err="DeadlineExceeded" cmd=["redis-cli","-a","Planted"]`:                     "DeadlineExceeded",
		`"ExecSync cmd from runtime service failed" err="command \"redis-cli -a Planted\" timed out"`:                            "ExecSync cmd",
		`err="container &Container{Name:db,Env:[]EnvVar{EnvVar{Name:A,Value:Planted,},},} start failed in pod db: ErrImagePull"`: "in pod db: ErrImagePull",
		`"Exec lifecycle hook for Container in Pod failed" execCommand=["login","Planted"]`:                                      "hook for Container",
		`err="Exec lifecycle hook ([login Planted]) for Container \"db\" failed"`:                                                "Exec lifecycle hook",
		`err="failed to \"StartContainer\" with RunContainerError: \"exec: \\\"login Planted\\\": not found\""`:                  "RunContainerError",
		`"Probe failed" probeType="Liveness" output="login Planted: denied"`:                                                     "Liveness",
		"err=<\n\tcontainer &Container{Name:db,Command:[sh -c set -e\n\tlogin Planted\n\t],}\n >\nthe next line":                 "the next line",
		"Jan 04 10:00:00 k3s[700]: \tlogin Planted\nJan 04 10:00:00 k3s[700]: the next line":                                     "the next line",
		"Jan 04 10:00:00 k3s[700]:         login Planted\nJan 04 10:00:00 k3s[700]: the next line":                               "the next line",
	} {
		event := &homelabv1.Event{Evidence: []*homelabv1.Evidence{{Title: "journal of k3s", Text: log}}}
		shared := maskForSharing(describeEvent(event), nil)
		expect.Absent(t, shared, "Planted")
		expect.Contains(t, shared, kept)
	}
}

func TestBundleOmitsTheFileNamesOfABackup(t *testing.T) {
	event := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Step: "copy_files/pve1/worker",
		Text: "the backup does not have that path; it has:\n  Planted.jpg"}
	expect.Absent(t, describeEvent(event), "Planted")
	expect.Contains(t, describeEvent(event), "does not have that path")
}
