package plan_test

import (
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

const registriesFile = "/var/lib/homelab/registries.yaml"

// credentialsStory is a cluster that an earlier release gave a registries.yaml and a vpn-auth-file, after an upgrade of homelab.
type credentialsStory struct {
	*story
	host   *homelabv1.Observation // of the worker db
	worker *homelabv1.K3SLook
}

func newCredentialsStory(t *testing.T) credentialsStory {
	t.Helper()
	s := parseStory(t, txtar.Parse([]byte(changeableSpec)))
	s.want.Spec = specWith(t, "k3s.registries", registriesFile, "k3s.agents.config", "{vpn-auth-file: /etc/vpn}")

	for name, rec := range s.want.Guests {
		rec.K3sFiles = map[string]string{"registries": "6f2e825c21482af5"} // as that release recorded it
		s.want.Guests[name] = rec

		host := s.seen.Hosts[rec.Host].Observation
		host.FileRoots = []string{"/var/lib/homelab"}
		s.seen.Hosts[rec.Host].Probes[name].K3S.Registries = &homelabv1.FileComparison{Source: registriesFile, Equal: fact.Yes("")}
	}

	host := s.seen.Hosts["pve1"].Observation
	worker := s.seen.Hosts["pve1"].Probes["db"].GetK3S()
	worker.ConfigYaml = "node-name: db\nvpn-auth-file: /etc/vpn\n"
	return credentialsStory{s, host, worker}
}

func (s credentialsStory) plan() *homelabv1.Plan { return plan.Make(s.want, s.seen, s.now) }

func (s credentialsStory) wantNoRestart(t *testing.T, says ...string) {
	t.Helper()
	p := s.plan()
	for _, step := range p.GetSteps() {
		if step.GetGuest() == "db" && step.GetAction() == homelabv1.Action_ACTION_UPDATE {
			t.Errorf("k3s of db is updated:\n%s", render(p))
		}
	}
	expect.Contains(t, renderProse(p), says...)
}

func TestUpgradeOfHomelabRestartsNoNodeWhoseFilesAreRight(t *testing.T) {
	s := newCredentialsStory(t)
	expect.Equal(t, "steps", len(s.plan().GetSteps()), 0)
	expect.Absent(t, renderProse(s.plan()), "warning")
}

func TestChangedCredentialsRestartK3s(t *testing.T) {
	s := newCredentialsStory(t)
	s.worker.Registries.Equal = fact.No("")
	s.worker.ConfigYaml = "node-name: db\nvpn-auth-file: /etc/old\n"
	expect.Contains(t, render(s.plan()), "update/pve1/db", "k3s.registries", "/etc/old -> /etc/vpn")
}

func TestRegistriesThatWereNotComparedRestartNothing(t *testing.T) {
	s := newCredentialsStory(t)
	s.worker.Registries.Equal = fact.Unknown("timeout")
	s.wantNoRestart(t, "k3s.registries could not be compared: timeout")

	s.worker.Registries = &homelabv1.FileComparison{Source: "/var/lib/homelab/of-another-plan.yaml", Equal: fact.No("")}
	s.wantNoRestart(t)
}

func TestUnreadableHostFileIsRefused(t *testing.T) {
	s := newCredentialsStory(t)
	s.host.UnreadableFiles = map[string]string{registriesFile: "it does not exist"}
	s.wantNoRestart(t, "warning", "cannot read k3s.registries: it does not exist")

	s.worker.ConfigYaml = "node-name: db\n"
	s.wantNoRestart(t, "refused", "k3s is not changed: the host agent of pve1 cannot read k3s.registries")

	s.want.Spec = specWith(t, "k3s.registries", "/etc/homelab/registries.yaml")
	s.wantNoRestart(t, "refused", "may only read files below /var/lib/homelab")
}

func TestPlanHasNoDigestOfAFile(t *testing.T) {
	s := newCredentialsStory(t)
	s.want.Spec = specWith(t, "k3s.env", "{PASSWORD: hunter2}")
	digest := k3s.Sums(s.want.Spec.K3s.Files(k3s.Agent))["env"]

	shown := s.plan().String()
	expect.Contains(t, shown, "k3s.env", "k3s.registries")
	expect.Absent(t, shown, digest, s.want.Guests["db"].K3sFiles["registries"])
}
