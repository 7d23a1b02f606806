package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	facts "github.com/homeiac/homelab/internal/fact"
)

func TestDoctorSaysWhatToTypeForEachProblem(t *testing.T) {
	r := newRig(t)
	r.Fleet = healthyStatus()
	online := homelabv1.HostState_HOST_STATE_ONLINE
	r.Fleet.Hosts = []*homelabv1.HostStatus{
		{Name: "pve1", State: online, Observation: &homelabv1.Observation{PortsOpen: facts.Nof("add the rule IN ACCEPT -p tcp -dport 8400")}},
		{Name: "pve2", State: online, ClockOffsetMs: 5000},
		{Name: "pve3", State: homelabv1.HostState_HOST_STATE_SILENT},
	}
	r.Fleet.Guests = append(r.Fleet.Guests, &controllerv1.GuestStatus{Name: "k3s-3", Host: "pve3"})

	got := r.Run("doctor")
	clitest.Wants(t, got, 3)
	for _, want := range []string{
		"! hosts pve3 is unreachable - k3s-3 cannot be checked check the host's power",
		"! firewall warning: The firewall on pve1 blocks a port that homelab needs: add the rule IN ACCEPT", "on pve2: systemctl restart chrony",
		"- storages their state is unknown on pve1, pve2 and pve3", "- hardware no pool, disk, CPU sensor or kernel log could be checked",
	} {
		clitest.Contains(t, strings.Join(strings.Fields(got.Out), " "), want)
	}
}

func TestReportFlagDoesNotChangeDoctorOutput(t *testing.T) {
	r := newRig(t)
	r.Fleet = healthyStatus()
	r.RunRecords = []*controllerv1.RunRecord{{Run: 9, State: "done"}, {Run: 8, State: "partial", What: "apply", Summary: &homelabv1.Summary{Failed: 1}}, {Run: 7, State: "failed"}}
	check := func(want string) {
		t.Helper()
		for _, format := range []string{"table", "json"} {
			plain := r.Run("doctor", "-o", format)
			got := r.Run("doctor", "-o", format, "--report", "report.md")
			if got.Code != plain.Code {
				t.Errorf("exit code with a report = %v, want %v", got.Code, plain.Code)
			}
			if got.Out != plain.Out {
				t.Errorf("stdout with a report = %v, want %v", got.Out, plain.Out)
			}
			if !strings.HasSuffix(got.Err, plain.Err) {
				t.Errorf("stderr with a report = %q, want it to end with %q", got.Err, plain.Err)
			}
		}
		clitest.Contains(t, clitest.ReadFile(t, r.Path("report.md")), want)
	}

	check("| 8 | apply | partial |")
	clitest.Fails(t, r.Run("doctor", "--report", "hlctl.yaml"), "is not an earlier report")

	r.Configure("127.0.0.1:1")
	check("hlctl reached no controller")

	if err := os.Remove(r.Path("hlctl.yaml")); err != nil {
		t.Fatal(err)
	}
	check("hlctl has no usable configuration")
}

func TestDoctorListsWhatIsOffAsANote(t *testing.T) {
	r := newRig(t)
	r.Fleet = healthyStatus()
	r.Fleet.Alerting = &controllerv1.Alerting{}
	r.Fleet.SpecState = &controllerv1.SpecState{}
	withNotes := r.Run("doctor")
	clitest.Contains(t, withNotes.Out, "- unattended", "hlctl notify add URL", "hlctl notify add --heartbeat URL", "heal: auto", "updates.window")

	r.Fleet.Alerting = &controllerv1.Alerting{Notifies: true, Heartbeat: true}
	r.Fleet.SpecState = &controllerv1.SpecState{Heals: true, Window: "sun 03:00-05:00 UTC"}
	clitest.Wants(t, r.Run("doctor"), withNotes.Code, "+ unattended")
}
