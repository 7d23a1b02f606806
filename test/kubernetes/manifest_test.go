//go:build kubernetes

package kubernetes

import (
	"strings"
	"text/template"
)

// applyTemplate fills in a template of testdata, and gives it to kubectl apply.
func (c *cluster) applyTemplate(name string, values any) {
	c.t.Helper()
	var manifest strings.Builder
	if err := template.Must(template.ParseFiles("testdata/"+name)).Execute(&manifest, values); err != nil {
		c.t.Fatal(err)
	}
	c.writeFile(name, manifest.String())
	c.kubectl("apply -f " + name)
}

// removeAtEnd has the test's end remove all objects with that value of the label app.
func (c *cluster) removeAtEnd(app string) {
	c.t.Cleanup(func() {
		selector := " -l app=" + app
		if c.t.Failed() {
			c.t.Log(c.try("kubectl", "get", "pods", "-o", "wide", "-l", "app="+app))
		}
		c.kubectl("delete validatingwebhookconfigurations" + selector)
		// The garbage collector would give the pods their whole grace period.
		c.kubectl("delete deployments,replicasets,daemonsets,statefulsets --cascade=orphan" + selector)
		c.kubectl("delete pods --now --timeout=1m" + selector)
		c.kubectl("delete controllerrevisions,services,poddisruptionbudgets,configmaps,persistentvolumeclaims,persistentvolumes,priorityclasses" + selector)
	})
}
