package selftest

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

const usersSpec = `
apiVersion: homelab/v1
name: home
heal: auto
protect: [100-199]
networks:
  lan: {range: 192.0.2.20-192.0.2.49, vlan: 7}
hosts:
  pve1: {storage: {disks: local-zfs, big: tank}}
defaults:
  image: rocky-9
  disk: 100G
  options: {cpu: host, balloon: 4242}
  cloudInit: {packages: [own-package]}
guests:
  nas: {image: debian-13, usb: ["18d1:9302"]}
  server: {host: pve1, pci: ["0000:01:00.0"], verify: [own-check], k3s: {role: server, taints: ["own=yes:NoSchedule"]}}
k3s:
  version: v1.35.0+k3s1
  endpoint: {vip: 192.0.2.10}
  env: {HTTPS_PROXY: "http://192.0.2.1:3128"}
  config: {flannel-backend: none, cluster-cidr: 10.52.0.0/16, disable: [coredns]}
`

func TestTemporarySpecTakesOnlyWhatTheTestNeeds(t *testing.T) {
	users, faults := spec.Parse("homelab.yaml", []byte(usersSpec))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %v", faults)
	}

	test := &Test{Model: Model{Spec: users, Written: users}}
	test.layout = &Layout{base: test.Model.baseSpec([]string{"pve1", "pve2"})}
	d := test.clusterSpec("v1.34.3+k3s1", []string{""}, []string{"pve2"})
	d.Guests[guestName("disk", 1)] = test.Model.diskGuest("pve1")
	text, err := yaml.Marshal(d)
	if err != nil {
		t.Fatalf("Marshal: %v", err)
	}
	own, faults := spec.Parse("selftest", text)
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %v in\n%s", faults, text)
	}
	if got := own.Guests[firstWorker].OnUnhealthy; got != spec.PolicyRecreate {
		t.Errorf("the stuck worker has the policy %s, want recreate", got)
	}

	for _, taken := range []string{"100-199", "192.0.2.20-192.0.2.49", "vlan: 7", "local-zfs", "storage: big", "image: rocky-9", "cpu: host", "disk: 10GiB", "HTTPS_PROXY", "10.52.0.0/16"} {
		if !strings.Contains(string(text), taken) {
			t.Errorf("it lacks %q", taken)
		}
	}
	for _, left := range []string{"heal:", "own", "4242", "debian", "18d1", "0000:01", "192.0.2.10", "flannel", "coredns"} {
		if strings.Contains(string(text), left) {
			t.Errorf("it has %q", left)
		}
	}
}

func TestPlanThatChangesAGuestOfTheUserIsNotConfirmed(t *testing.T) {
	own := &homelabv1.Step{Guest: guestName("agent", 1)}
	users := &homelabv1.Step{Guest: "photos"}
	names, err := namesToConfirm(&homelabv1.Plan{Steps: []*homelabv1.Step{own, {}}, ByName: []string{spec.SelftestName}})
	if err != nil {
		t.Fatalf("confirm the test's own plan: %v", err)
	}
	if len(names) != 1 {
		t.Errorf("confirmed %q, want one name", names)
	}

	for _, p := range []*homelabv1.Plan{
		{Steps: []*homelabv1.Step{own, users}}, {ByName: []string{"photos"}},
		{Next: &homelabv1.NextPart{Preview: &homelabv1.Plan{Steps: []*homelabv1.Step{users}}}},
	} {
		if _, err := namesToConfirm(p); err == nil || !strings.Contains(err.Error(), "would change photos") {
			t.Errorf("confirm(%v) = %v, want a refusal that names photos", p, err)
		}
	}
}
