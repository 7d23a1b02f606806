//go:build e2e

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// kubectlCall is one run of a script. All calls work on the same cluster, one after the other.
type kubectlCall struct {
	// of is the product's function or constant that has the kubectl command; empty for what a person types.
	of     string
	script string
	stdin  string
	agent  bool                // it runs in the agent k3s-2, and not in the server k3s-1
	fails  bool                // its exit code is not 0
	read   func(result) string // what the product takes from its output; nil for nothing
	want   string              // a part of that
}

const (
	contractManifest = "{apiVersion: v1, kind: Namespace, metadata: {name: db}}\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: web, namespace: db}}\n"
	contractBudget   = "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web, namespace: db}, spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}}"
	contractPod      = "{apiVersion: v1, kind: Pod, metadata: {name: web-0, namespace: db, labels: {app: web}}, spec: {nodeName: k3s-2, containers: [{name: web, image: web}]}}"
	contractVolume   = `{apiVersion: v1, kind: PersistentVolume, metadata: {name: pvc-1}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce],
  claimRef: {namespace: db, name: photos}, hostPath: {path: /data},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [k3s-2]}]}]}}}}`
)

// kubectlLine returns the script that runs kubectl with args.
func kubectlLine(args []string) string { return "k3s kubectl " + sh.Line(args) }

func kubectlCalls() []kubectlCall {
	nodes := func(want string) kubectlCall {
		return kubectlCall{of: "NodesScript", script: k3s.NodesScript, read: readNodes, want: want}
	}
	change := func(verb string, have, want []string) kubectlCall {
		return kubectlCall{of: "LabelScript", script: k3s.LabelScript(verb, "k3s-2", k3s.DiffLists(have, want, have))}
	}
	pruned := func(want string) kubectlCall {
		return kubectlCall{script: "k3s kubectl -n db get configmap web -o json", read: readPruneLabel, want: want}
	}
	secret := func(node, want string) kubectlCall {
		return kubectlCall{of: "SecretScript", script: k3s.SecretScript(node), read: func(r result) string { return fmt.Sprint(r.stdout != "") }, want: want}
	}

	objects, _ := k3s.ObjectsIn(contractManifest + "---\n{apiVersion: v1, kind: Namespace, metadata: {name: gone}}\n---\n{apiVersion: example.org/v1, kind: Unknown, metadata: {name: a}}\n")
	placed := k3s.DeployedManifests{"": objects}
	all := placed.Names(placed.Manifests()[""])
	present := placed.Names([]k3s.ObjectID{"configmap/db/web"})
	onlyMissing := func(r result) string { return fmt.Sprint(k3s.OnlyMissing(r.exit, []byte(r.stderr))) }
	const goneClaim = `{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "gone", "namespace": "db"}}`
	hard := []string{"gpu=yes:NoSchedule"}
	soft := []string{"gpu=yes:PreferNoSchedule"}
	gone := k3s.ObjectRef{Namespace: "db", Name: "gone", UID: "uid"}
	rename := k3s.MetadataPatch{Labels: k3s.Patch{"app": nil, "was": new("web")}}
	testPod, createPod := k3s.CreateTestPod("one", "k3s-2", "busybox")
	_, tokenSecret := k3s.NewWorkerToken(rand.Text())
	hasWorkerToken := func(r result) string {
		token, err := k3s.ParseWorkerToken([]byte(r.stdout))
		return fmt.Sprint(!token.IsZero(), err)
	}

	return []kubectlCall{
		nodes("k3s-2"),
		{of: "NodesAndVolumes", script: k3s.NodesCheckScript, read: readNodesAndClaims, want: "k3s-2 db/photos /data pvc-1, dated: true"},
		{of: "OwnNodesScript", script: k3s.OwnNodesScript(k3s.Server, "k3s-1", true), read: readNodes, want: "k3s-1"},
		{of: "OwnNodesScript", script: k3s.OwnNodesScript(k3s.Agent, "k3s-2", true), agent: true, read: readNodes, want: "k3s-2"},
		{of: "LeaseScript", script: k3s.LeaseScript(k3s.Agent, "k3s-2"), agent: true, read: readLease, want: "renewed"},
		{of: "LeaseScript", script: k3s.LeaseScript(k3s.Server, "nobody"), fails: true},
		{of: "ListDNSPods", script: kubectlLine(k3s.ListDNSPods()), read: readPods, want: "kube-system/coredns on k3s-1"},
		{of: "ClusterScript", script: k3s.ClusterScript, read: readClusterID, want: "<nil>"},

		change("label", nil, []string{"rack=a", "tier=old"}),
		change("label", []string{"rack=a", "tier=old"}, []string{"tier=new"}),
		change("annotate", nil, []string{"room=attic"}),
		{of: "OwnPodsScript", script: k3s.OwnPodsScript, agent: true},
		// The lab has no webhooks: test/kubernetes has one.
		{of: "IgnoreWebhookCommand", script: sh.Line(k3s.IgnoreWebhookCommand(k3s.WebhookKinds[0], "gone", "a.example.org")), fails: true},
		change("taint", nil, hard),
		change("taint", nil, soft),
		nodes("[gpu=yes:NoSchedule gpu=yes:PreferNoSchedule]"),
		change("taint", slices.Concat(hard, soft), soft),
		change("taint", soft, hard),
		nodes("tier=new] [gpu=yes:NoSchedule]"),
		{of: "LabelScript", script: change("taint", soft, nil).script, fails: true},

		{of: "CordonScript", script: k3s.CordonScript("k3s-2")},
		{of: "policiesSh", script: k3s.PageScript(k3s.AllPolicies, ""), read: readPage, want: "[]"},
		{of: "PageScript", script: k3s.PageScript(k3s.AllPods, ""), read: readKeptPods, want: "[db/web-0]"},
		{of: "PageScript", script: k3s.PageScript(k3s.AllBudgets, ""), read: readPage, want: "[web]"},
		{of: "PageScript", script: k3s.PageScript(k3s.AllNodes, ""), read: readPage, want: "[k3s-1 k3s-2]"},
		{of: "PageScript", script: k3s.PageScript(k3s.AllVolumes, ""), read: readPage, want: "[pvc-1]"},
		{of: "OwnerScript", script: k3s.OwnerScript("apps", "Deployment", "db", "gone"), read: func(r result) string { return fmt.Sprintf("%q", r.stdout) }, want: `""`},
		{of: "OwnerScript", script: k3s.OwnerScript("example.org", "Gone", "db", "web"), fails: true, read: readUnknownKind, want: "true"},
		{of: "PatchScript", script: k3s.PatchScript("pod", gone, rename), fails: true},
		{of: "PatchScript", script: k3s.PatchScript("pod", k3s.ObjectRef{Namespace: "db", Name: "web-0"}, rename)},
		{script: "k3s kubectl -n db get pods -l 'was=web,!app' -o name", read: func(r result) string { return r.stdout }, want: "web-0"},
		// No kube-vip runs here: internal/k3s tests the rest of the script.
		{of: "HandOverVIPScript", script: "pgrep() { :; }\n" + k3s.HandOverVIPScript("192.0.2.50")},
		{of: "evictionScript", script: k3s.DryRunEvictionScript(gone) + "exit 0", fails: true},
		{of: "evictionScript", script: k3s.EvictScript(gone), fails: true, read: func(r result) string { return r.stderr }, want: `pods "gone" not found`},
		nodes("cordoned by us"),
		{of: "UncordonScript", script: k3s.UncordonScript("k3s-2")},
		{of: "ManualCordonScript", script: k3s.ManualCordonScript("k3s-2")},
		{of: "CordonScript", script: k3s.CordonScript("k3s-2")},
		nodes("cordoned by another"),
		{script: "k3s kubectl -n db delete pdb web"},
		{of: "CordonScript", script: k3s.CordonScript("nobody"), fails: true},

		{of: "ProtectScript", script: k3s.ProtectScript, stdin: all, fails: true, read: onlyMissing, want: "true"},
		pruned(`"false"`),
		{of: "UnprotectScript", script: k3s.UnprotectScript, stdin: present},
		{of: "UnprotectScript", script: k3s.UnprotectScript, stdin: present},
		pruned(`""`),

		{of: "KeepClaimsScript", script: k3s.KeepClaimsScript, stdin: goneClaim, fails: true, read: onlyMissing, want: "true"},

		{of: "CreateConfigMap", script: kubectlLine(k3s.CreateConfigMap("before"))},
		{of: "CreateConfigMap", script: kubectlLine(k3s.CreateConfigMap("before")), fails: true},
		{of: "ListConfigMaps", script: kubectlLine(k3s.ListConfigMaps()), read: func(r result) string { return r.stdout }, want: "configmap/before\n"},

		{of: "GetHelperPod", script: kubectlLine(k3s.GetHelperPod()), read: func(r result) string { return k3s.ParseBusybox([]byte(r.stdout)) }, want: "busybox"},
		{of: "CreateTestPod", script: kubectlLine(createPod), stdin: string(testPod)},
		{of: "CreateTestPod", script: kubectlLine(createPod), stdin: string(testPod), fails: true},
		{of: "ListTestPods", script: kubectlLine(k3s.ListTestPods()), read: readPods, want: "[default/one on k3s-2]"},
		{of: "PodWarnings", script: kubectlLine(k3s.PodWarnings("default", "one")), read: func(r result) string { return r.stdout }},
		{of: "DeleteTestPods", script: kubectlLine(k3s.DeleteTestPods())},
		{of: "DeleteTestPods", script: kubectlLine(k3s.DeleteTestPods())},
		{of: "ListTestPods", script: kubectlLine(k3s.ListTestPods()), read: readPods, want: "[]"},
		// A command in a pod needs a kubelet: podnet_test.go has those.
		{of: "ShowPodNetwork", script: kubectlLine(k3s.ShowPodNetwork("one")), fails: true, read: func(r result) string { return r.stderr }, want: "not found"},

		{of: "CreateWorkerTokenScript", script: k3s.CreateWorkerTokenScript, stdin: tokenSecret.Reveal()},
		{of: "CreateWorkerTokenScript", script: k3s.CreateWorkerTokenScript, stdin: tokenSecret.Reveal(), fails: true},
		{of: "WorkerTokenScript", script: k3s.WorkerTokenScript, read: hasWorkerToken, want: "true <nil>"},

		secret("k3s-1", "true"),
		{of: "DeleteSecretScript", script: k3s.DeleteSecretScript("k3s-1")},
		{of: "DeleteSecretScript", script: k3s.DeleteSecretScript("k3s-1")},
		{script: "systemctl stop k3s-agent", agent: true},
		{of: "DeleteNodeScript", script: k3s.DeleteNodeScript("k3s-2", 20*time.Second)},
		{of: "DeleteNodeScript", script: k3s.DeleteNodeScript("k3s-2", 20*time.Second)},
		nodes("k3s-1"),
	}
}

// Each kubectl command of the product does the same to a real API server and to the lab's, as far as the product
// reads it.
func TestKubectlGetsTheSameAnswersFromLabAndKubernetes(t *testing.T) {
	runInParallel(t)
	api := startAPIServer(t)
	l := newLab(t, options{hosts: 2, more: realNodeGrace})
	l.mustApply(l.writeEditedSpec(l.spec, func(d doc) { at(d, "k3s")["manifests"] = []doc{{"db": contractManifest}} }), 0)

	inLab := func(c kubectlCall) result {
		guest := map[bool]string{false: "k3s-1", true: "k3s-2"}[c.agent]
		return l.hlctl("exec", guest, "--", "sudo", "sh", "-c", "printf %s "+sh.Quote(c.stdin)+" | sh -c "+sh.Quote(c.script))
	}
	l.eventually("both have started", func() (bool, string) {
		r := api.run("k3s kubectl get --raw /readyz", "")
		deployed := inLab(kubectlCall{script: "k3s kubectl -n db get configmap web"})
		return r.exit == 0 && deployed.exit == 0, r.String() + deployed.String()
	})

	for _, object := range []string{contractBudget, contractPod, contractVolume} {
		inLab(kubectlCall{script: "k3s kubectl create -f -", stdin: object}).mustExit(t, 0)
	}
	api.mirrorLab(inLab(kubectlCall{script: k3s.NodesScript}).stdout)

	for _, c := range kubectlCalls() {
		got, want := inLab(c), api.run(c.script, c.stdin)
		if (want.exit != 0) != c.fails || (got.exit != 0) != c.fails {
			t.Fatalf("%s: it should fail: %t\nKubernetes: %s\nthe lab: %s", c.of, c.fails, want, got)
		}
		if c.read != nil && (c.read(got) != c.read(want) || !strings.Contains(c.read(want), c.want)) {
			t.Errorf("%s: %q is expected in both\nKubernetes: %s\nthe lab:    %s", c.of, c.want, c.read(want), c.read(got))
		}
	}

	t.Run("the application of the guide is valid", api.acceptsTheGuidesApplication)
}

// mirrorLab gives the server the Nodes of a lab, and by hand what k3s, kubelets and controllers would make.
func (a *apiServer) mirrorLab(labNodes string) {
	a.t.Helper()
	var list struct{ Items []map[string]any }
	if err := json.Unmarshal([]byte(labNodes), &list); err != nil {
		a.t.Fatal(err)
	}

	objects := []string{
		contractManifest, contractBudget, contractVolume, localPathConfig("rancher/mirrored-library-busybox:1.37.0"),
		// A drain leaves a mirror pod alone.
		`{apiVersion: v1, kind: Pod, metadata: {name: coredns, namespace: kube-system, labels: {k8s-app: kube-dns}, annotations: {kubernetes.io/config.mirror: a}},
  spec: {nodeName: k3s-1, containers: [{name: dns, image: dns}]}}`,
		contractPod,
		"{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: k3s-2, namespace: kube-node-lease}, spec: {renewTime: '2026-01-01T00:00:00.000000Z'}}",
	}

	for _, node := range list.Items {
		meta := node["metadata"].(map[string]any)
		node["metadata"] = doc{"name": meta["name"], "labels": meta["labels"], "annotations": meta["annotations"]}
		text, err := json.Marshal(node)
		if err != nil {
			a.t.Fatal(err)
		}
		secret := "{apiVersion: v1, kind: Secret, metadata: {namespace: kube-system, name: " + k3s.NodePasswordSecret(meta["name"].(string)) + "}}"
		objects = append(objects, string(text), secret)
	}

	a.must("k3s kubectl create --validate=false -f -", "---\n"+strings.Join(objects, "\n---\n"))
	a.must(`set -e
k3s kubectl patch pv pvc-1 --subresource=status --type=merge -p '{"status":{"phase":"Bound"}}'
k3s kubectl -n db patch pod web-0 --subresource=status --type=merge -p '{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}'`, "")
}

func readNodes(r result) string {
	nodes, err := k3s.ParseNodes([]byte(r.stdout))
	return nodesText(nodes) + fmt.Sprint(err)
}

// nodesText leaves out what differs between any two clusters: uids and times.
func nodesText(nodes []k3s.Node) string {
	var b strings.Builder
	for _, n := range nodes {
		cordon := ""
		switch {
		case n.CordonedBy == k3s.FieldManager:
			cordon = "cordoned by us"
		case n.CordonedBy != "":
			cordon = "cordoned by another"
		}
		fmt.Fprintln(&b, n.Name, n.UID != "", n.Ready, n.Version, n.Server, n.EtcdName, n.InternalIP, n.BootID, n.Heartbeat.IsZero(), n.Cordoned, cordon, n.Labels, n.Taints)
	}
	return b.String()
}

func readNodesAndClaims(r result) string {
	p, err := k3s.ParseProbe([]byte(r.stdout))
	var local []string
	for _, v := range p.Volumes.Value.Local {
		local = append(local, fmt.Sprintf("%s %s %s %s, dated: %t", v.Node, v.Claim, v.Path, v.Name, !v.Created.IsZero()))
	}
	return fmt.Sprint(nodesText(p.Nodes.Value), p.Nodes.Reason, local, p.Volumes.Value.Claims, p.Volumes.Reason, err)
}

func readLease(r result) string {
	if at, err := k3s.ParseLease([]byte(r.stdout)); err != nil || at.IsZero() {
		return fmt.Sprint(at, err)
	}
	return "renewed"
}

func readClusterID(r result) string {
	_, err := k3s.ParseClusterID([]byte(r.stdout))
	return fmt.Sprint(err)
}

// localPathConfig returns the ConfigMap in which k3s names its busybox.
func localPathConfig(image string) string {
	return `{apiVersion: v1, kind: ConfigMap, metadata: {name: local-path-config, namespace: kube-system},
  data: {helperPod.yaml: '{kind: Pod, spec: {containers: [{name: helper-pod, image: "` + image + `"}]}}'}}`
}

func readPods(r result) string {
	pods, err := k3s.ParsePods([]byte(r.stdout))
	var names []string
	for _, p := range pods {
		name, _, _ := strings.Cut(p.Name, "-") // without what a Deployment adds
		names = append(names, p.Namespace+"/"+name+" on "+p.Node)
	}
	return fmt.Sprint(names, err)
}

func readKeptPods(r result) string {
	pods, _, err := k3s.ParsePage[*workload.Pod]([]byte(r.stdout))
	c := &workload.Cluster{Pods: pods, Budgets: []workload.Budget{workloadtest.Budget("web", 1, 1, 1, "metadata: {namespace: db}")}}
	return fmt.Sprint((&workload.Drain{AfterCordon: c}).RemainingPods(c, c.Pods, nil).Blocked, err)
}

func readPage(r result) string {
	objects, next, err := k3s.ParsePage[struct{ Metadata struct{ Name string } }]([]byte(r.stdout))
	var names []string
	for _, o := range objects {
		names = append(names, o.Metadata.Name)
	}
	return fmt.Sprint(names, next, err)
}

func readUnknownKind(r result) string { return fmt.Sprint(k3s.IsUnknownKind([]byte(r.stderr))) }

func readPruneLabel(r result) string {
	objects, err := k3s.ObjectsIn(r.stdout)
	if err != nil || len(objects) != 1 {
		return fmt.Sprint(objects, err)
	}
	return map[bool]string{true: `"false"`, false: `""`}[objects[0].NeverPruned]
}
