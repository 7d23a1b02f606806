package plan_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

func TestVIPBesideTheUsersKubeVIP(t *testing.T) {
	const (
		vip       = "192.0.2.79"
		released  = "79edf4d705cb9ec9" // the digest that releases have recorded for vip on eth1
		update    = "update/pve1/k3s-1"
		refusal   = `write "endpoint: 192.0.2.79" without vip`
		pending   = "is not deployed on any server yet"
		role      = `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: "system:kube-vip-role"}}`
		daemonSet = `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: ds}, spec: {template: {spec: {containers: [
  {image: "ghcr.io/kube-vip/kube-vip:v1", env: [{name: cp_enable, value: "true"}, {name: address, value: 192.0.2.79}]}]}}}}`
	)
	archive, err := txtar.ParseFile("testdata/k3s-files.txtar")
	if err != nil {
		t.Fatal(err)
	}

	for name, tc := range map[string]struct {
		recorded, manifest, inCluster string
		announced                     bool
		want, not, kubeconfig         string
	}{
		"another address":             {inCluster: "192.0.2.80", want: update, not: refusal, kubeconfig: pending},
		"only Services":               {manifest: strings.Replace(daemonSet, "cp_enable", "svc_enable", 1), want: update, not: refusal, kubeconfig: pending},
		"same address in the cluster": {inCluster: vip, want: refusal, not: update, kubeconfig: pending},
		"same address in a manifest":  {manifest: daemonSet, want: refusal, not: update, kubeconfig: pending},
		"another program":             {announced: true, want: refusal, not: update},
		"ours on another interface":   {recorded: "other", announced: true, want: update, not: refusal},
		"a released manifest":         {recorded: released, announced: true, not: "k3s.endpoint"},
		"a silent address":            {recorded: released, not: update, kubeconfig: "does not respond"},
		"a shared role":               {recorded: released, announced: true, manifest: role, want: "conflict over ClusterRole", not: update},
	} {
		t.Run(name, func(t *testing.T) {
			s := parseStory(t, archive)
			k := s.want.Spec.K3s
			k.Manifests["own"] = tc.manifest
			rec := s.want.Guests["k3s-1"]
			rec.K3sFiles = k3s.Sums(k.Files(k3s.Server))
			rec.K3sFiles[k3s.VIPSetting] = tc.recorded
			s.want.Guests["k3s-1"] = rec
			k.VIP = netip.MustParseAddr(vip)
			k.Interface = "eth1"

			probe := assess.Of(s.want, s.seen, s.now).Guest("k3s-1").Probe.GetK3S()
			probe.Manifests = &homelabv1.ManifestsView{Known: fact.Yes("")}
			probe.Nodes.KubeVips = map[string]string{"kube-system/kube-vip-ds": tc.inCluster}
			probe.HoldsVip = tc.announced
			if !tc.announced {
				probe.VipAnswers = fact.No("no answer")
			}

			got := render(plan.Make(s.want, s.seen, s.now))
			expect.Contains(t, got, tc.want)
			expect.Absent(t, got, tc.not)

			st := assess.Of(s.want, s.seen, s.now)
			if got := st.WhyVIPUnusable(); got != tc.kubeconfig {
				t.Errorf("WhyVIPUnusable = %q, want %q", got, tc.kubeconfig)
			}
			fixes := plan.NewAdviser(st, s.seen).FixesFor(problem.Problem{Kind: problem.VIPUnreachable})
			if want := tc.recorded != released; strings.Contains(fmt.Sprint(fixes), "why kube-vip is not deployed") != want {
				t.Errorf("got the advice %v, want hlctl plan: %t", fixes, want)
			}
		})
	}
}
