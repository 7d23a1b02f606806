//go:build e2e

package e2e

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRestoreKeepsThePresentStatusOfAReplicatedDatabase(t *testing.T) {
	runInParallel(t)
	const key = "/registry/postgresql.cnpg.io/clusters/db/main"
	database := func(spec, primary string) string {
		return fmt.Sprintf(`{"metadata":{"name":"main","namespace":"db","uid":"u-1"},"spec":%q,"status":{"targetPrimary":%q}}`, spec, primary)
	}

	l := newSteadyLab(t, options{})
	l.mustApply(l.spec, 0)
	for _, claim := range []string{"main-1", "main-2"} {
		l.putEtcdValue("/registry/persistentvolumeclaims/db/"+claim, `{"metadata":{"ownerReferences":[{"uid":"u-1"}]}}`)
	}
	l.putEtcdValue(key, database("old", "main-1"))
	l.mustDo(0, "k3s", "snapshot", "--name", "before")

	l.stage("from the other servers, if the first is destroyed", func(l *lab) {
		l.putEtcdValue(key, database("new", "main-2"))
		r := l.mustDo(0, append(restoreBefore, "--destroy", "k3s-1")...)
		expect.Contains(l.t, r.String(), "keep their present status")
		l.mustHaveEtcdValue(key, database("old", "main-2"))
	})
	l.stage("data that cannot be read blocks no restore", func(l *lab) {
		l.putEtcdValue("/registry/statefulsets/db/other", "k8s:enc:aescbc:v1:")
		expect.Contains(l.t, l.mustDo(0, restoreBefore...).String(), "the snapshot is restored unchanged")
		l.mustHaveEtcdValue(key, database("old", "main-1"))
	})
}
