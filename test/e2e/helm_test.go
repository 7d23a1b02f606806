//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/test/expect"
)

// Real Helm takes the place of k3s's Job.
func TestHelmLeavesARenamedClaim(t *testing.T) {
	runInParallel(t)
	api := startAPIServer(t)
	program := needsProgram(t, "helm")
	wait.Until(t.Context(), time.Second, 2*time.Minute, func() bool { return api.run("k3s kubectl get namespace default", "").exit == 0 })

	helm := func(release, version, claim string) result {
		folder := filepath.Join(api.dir, release)
		expect.NoError(t, "os.MkdirAll", os.MkdirAll(filepath.Join(folder, "templates"), 0o700))
		mustWrite(t, filepath.Join(folder, "Chart.yaml"), "{apiVersion: v2, name: photos, version: "+version+"}")
		mustWrite(t, filepath.Join(folder, "templates", "claim.yaml"), "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: "+claim+"}\n"+
			"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n")
		return api.run(fmt.Sprintf("%s --kubeconfig %s/kubeconfig upgrade --install %s %s", program, api.dir, release, folder), "")
	}
	chart := func(name string) (c k3s.Chart) {
		c.Metadata.Namespace = "default"
		c.Metadata.Name = name
		return c
	}
	revisions := func(name string) []k3s.Revision {
		return listFromAPI[k3s.Revision](api, k3s.CurrentRevisionsOf(chart(name)))
	}
	fault := func(name string) homelabv1.AddOnFaultKind {
		return k3s.ReleaseFault(chart(name), k3s.Retry, revisions(name)).GetKind()
	}

	helm("ours", "1.0.0", "ours-old").mustExit(t, 0)
	helm("theirs", "1.0.0", "theirs-old").mustExit(t, 0)
	api.must(k3s.KeepClaimsScript, k3s.ClaimsToKeep(listFromAPI[k3s.Claim](api, k3s.AllClaims), k3s.Charts{chart("ours")}))
	helm("ours", "1.1.0", "ours-new").mustExit(t, 0)
	helm("theirs", "1.1.0", "theirs-new").mustExit(t, 0)

	// No controller runs, so a deleted claim keeps its finalizer.
	deleted := api.run("k3s kubectl get pvc -o 'jsonpath={.items[?(@.metadata.deletionTimestamp)].metadata.name}'", "")
	expect.Equal(t, "deleted claims", strings.TrimSpace(deleted.stdout), "theirs-old")
	api.must("k3s kubectl get pvc ours-old ours-new", "")
	expect.Equal(t, "the fault after an upgrade", fault("ours"), homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_UNSPECIFIED)

	helm("ours", "1.2.0", "Invalid_Name").mustExit(t, 1)
	helm("new", "1.2.0", "Invalid_Name").mustExit(t, 1)
	expect.Equal(t, "the installed version", k3s.InstalledVersion(revisions("ours")), "1.1.0")
	expect.Equal(t, "the fault after a failed upgrade", fault("ours"), homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_FAILED)
	expect.Equal(t, "the fault after a failed installation", fault("new"), homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_NEVER_DEPLOYED)

	// The host agent takes this answer for a cluster without charts.
	expect.Contains(t, api.run(k3s.PageScript(k3s.AllCharts, ""), "").stderr, "(NotFound)")
}

func listFromAPI[T any](api *apiServer, c k3s.Collection) []T {
	api.t.Helper()
	items, _, err := k3s.ParsePage[T]([]byte(api.run(k3s.PageScript(c, ""), "").stdout))
	expect.NoError(api.t, "ParsePage", err)
	return items
}
