//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestPackagesAreAddedToRunningGuests(t *testing.T) {
	c := useCluster(t)
	original := c.must("cat", "homelab.yaml")
	add := func(name string) {
		c.writeFile("homelab.yaml", strings.Replace(original, "cloudInit: {", "cloudInit: {packages: ["+name+"], ", 1))
	}
	name := fmt.Sprint("added", time.Now().Unix())
	c.script("publish.sh", name)
	before := c.nodeInfo("bootID")

	add("misspelt")
	c.hlctl(3, apply, "Unable to locate package misspelt")
	add(name)
	c.hlctl(0, apply, "install "+name)
	c.hlctl(0, "exec --all -- test -e /etc/"+name)
	c.hlctl(0, apply, "nothing to do")

	c.writeFile("homelab.yaml", original)
	c.hlctl(0, apply, "nothing to do")
	c.hlctl(0, "exec --all -- test -e /etc/"+name)
	c.mustHaveChanged("bootID", before)
}
