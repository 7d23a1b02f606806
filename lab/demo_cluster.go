package lab

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/homeiac/homelab/lab/guest/k3s"
)

// upgradeCluster raises the version of k3s in the Spec.
func (d *demo) upgradeCluster(ctx context.Context) error {
	if _, err := d.apply(ctx, d.specPath()); err != nil {
		return err
	}

	const next = "v1.35.1+k3s1"
	text, err := os.ReadFile(d.specPath())
	if err != nil {
		return err
	}
	binary := d.path("files", "k3s-"+next)
	if err := os.WriteFile(binary, k3s.StandInBinary(next), 0o755); err != nil {
		return err
	}
	raised := strings.NewReplacer(d.K3sVersion, next, d.path("files", "k3s")+"}", binary+"}").Replace(string(text))
	if raised == string(text) {
		return fmt.Errorf("%s does not name k3s %s", d.specPath(), d.K3sVersion)
	}
	if err := os.WriteFile(d.specPath(), []byte(raised), 0o600); err != nil {
		return err
	}

	if err := d.applyAndWait(ctx, d.specPath(), 3); err != nil {
		return err
	}

	_, err = d.checkNodeVersions(ctx, next)
	return err
}

// checkNodeVersions returns the number of nodes, or an error if a node has another version of k3s.
func (d *demo) checkNodeVersions(ctx context.Context, version string) (int, error) {
	c, err := d.openCluster()
	if err != nil {
		return 0, err
	}
	defer c.Close()

	nodes, err := c.nodes(ctx)
	for name, n := range nodes {
		if n.Status.Info.Version != version {
			return 0, fmt.Errorf("node %s has k3s %s, not %s", name, n.Status.Info.Version, version)
		}
	}
	return len(nodes), err
}

// restoreCluster destroys all servers with their disks after a snapshot was taken.
func (d *demo) restoreCluster(ctx context.Context) error {
	if _, err := d.apply(ctx, d.specPath()); err != nil {
		return err
	}

	c, err := d.openCluster()
	if err != nil {
		return err
	}
	defer c.Close()
	const key, photos = "/demo/photos", "3000"
	if _, err := c.Put(ctx, key, photos); err != nil {
		return err
	}
	if _, err := d.hlctl(ctx, "k3s", "snapshot", "--name", "photos", "--yes"); err != nil {
		return err
	}

	if _, err := d.hlctl(ctx, "destroy", "--yes", "--destroy", "homelab"); err != nil {
		return err
	}
	if _, err := d.hlctl(ctx, "k3s", "restore", "photos", "-f", d.specPath(), "--yes", "--destroy", "homelab"); err != nil {
		return err
	}
	if err := d.waitUntilHealthy(ctx, 3); err != nil {
		return err
	}

	back, err := d.openCluster()
	if err != nil {
		return err
	}
	defer back.Close()
	r, err := back.Get(ctx, key)
	if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != photos) {
		err = fmt.Errorf("the cluster was restored without its data: %v", r.Kvs)
	}
	return err
}
