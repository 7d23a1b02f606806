package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// adoptAndValidate goes the way in on a hand-built cluster, and then plays the validation scenarios, all with port 8006 closed.
func (d *demo) adoptAndValidate(ctx context.Context) error {
	for _, host := range d.HostNames() {
		if err := d.Fault("api-close", host); err != nil {
			return err
		}
	}

	for _, stage := range []struct {
		name string
		play func(context.Context) error
	}{
		{"init and apply", d.adoptCluster},
		{"second-run", func(ctx context.Context) error { return d.checkApplyDoesNothing(ctx, d.adoptedSpec()) }},
		{"stuck-vm", d.recreateAdoptedWorker},
		{"new-node", d.addNodeToAdopted},
		{"join", d.checkJoinedAdopted},
		{"api-closed", func(context.Context) error { return d.checkNoAPIConnections() }},
	} {
		if err := stage.play(ctx); err != nil {
			return fmt.Errorf("%s: %w", stage.name, err)
		}
	}
	return nil
}

func (d *demo) adoptedSpec() string { return d.path("adopted.yaml") }

// marker matches the ownership marker in a VM's configuration.
var marker = regexp.MustCompile(`(?m)^#hl1.*\n`)

// adoptCluster types the two commands. They must mark the nodes, and change nothing else.
func (d *demo) adoptCluster(ctx context.Context) error {
	before, err := d.vmConfigs()
	if err != nil {
		return err
	}
	boots, err := os.ReadFile(d.path("boots.log"))
	if err != nil {
		return err
	}
	if err := writeFile(d.path(".env"), []byte("NODE_1=pve1\nNODE_2=pve2\nNODE_3=pve3\n"), 0o600); err != nil {
		return err
	}

	_, err = d.hlctl(ctx, "init", "root@"+d.hostAddress(1), "--from-env", d.path(".env"), "--ssh-config", d.path("hosts.ssh_config"), "--out", d.adoptedSpec())
	if err != nil {
		return err
	}
	if _, err := d.apply(ctx, d.adoptedSpec()); err != nil {
		return err
	}

	after, err := d.vmConfigs()
	if err != nil {
		return err
	}
	for name, text := range after {
		isRouter := name == fmt.Sprint("pve1/", routerVMID)
		if marker.MatchString(text) == isRouter || marker.ReplaceAllString(text, "") != before[name] {
			return fmt.Errorf("only the nodes should have a marker, and nothing else should differ; %s has:\n%s", name, text)
		}
	}
	if now, err := os.ReadFile(d.path("boots.log")); err != nil || len(now) != len(boots) {
		return errors.Join(err, errors.New("a VM was started"))
	}
	return nil
}

// recreateAdoptedWorker stops the worker. One apply must recreate it, with its data disk, and without DHCP on its second interface.
func (d *demo) recreateAdoptedWorker(ctx context.Context) error {
	// The MAC addresses, a mark for each IPv4 address, the uuid and the file.
	const identity = `ip -j addr | grep -oE '"address":"[^"]*|"inet"'; cat /sys/class/dmi/id/product_uuid ` + mediaFile
	before, err := d.runInVM(ctx, mediaWorker, "touch /etc/old-system; "+identity)
	if err != nil {
		return err
	}
	if err := d.Fault("guest-stop", mediaWorker.name); err != nil {
		return err
	}

	applied, err := d.apply(ctx, d.adoptedSpec())
	if err != nil {
		return err
	}
	if snippet := "local:snippets/" + mediaWorker.name + ".yaml"; !strings.Contains(applied.stdout, snippet) || !strings.Contains(applied.stdout, "stopped") {
		return fmt.Errorf("apply does not name the symptom and %s:\n%s", snippet, applied.stdout)
	}

	after, err := d.runInVM(ctx, mediaWorker, "test ! -e /etc/old-system; "+identity)
	if err != nil {
		return fmt.Errorf("the worker should have a new system, and its file: %w", err)
	}
	if after != before {
		return fmt.Errorf("the worker had:\n%sand has:\n%s", before, after)
	}
	return d.checkNodeIsReady(ctx, mediaWorker.name)
}

// addNodeToAdopted adds one entry, for the host whose vmbr0 is the WAN.
func (d *demo) addNodeToAdopted(ctx context.Context) error {
	text, err := os.ReadFile(d.adoptedSpec())
	if err != nil {
		return err
	}
	edited := strings.Replace(string(text), "\nguests:\n", "\nguests:\n  extra: {host: pve1, vmid: 109, k3s: {role: agent}}\n", 1)
	if err := writeFile(d.adoptedSpec(), []byte(edited), 0o600); err != nil {
		return err
	}

	return d.checkOnlyAddsVM(func() error {
		_, err := d.apply(ctx, d.adoptedSpec())
		return err
	}, "pve1", 109, lanBridge)
}

// checkJoinedAdopted checks that the new node has the cluster's version, and that the next apply skips all nodes.
func (d *demo) checkJoinedAdopted(ctx context.Context) error {
	if err := d.checkNodeIsReady(ctx, "extra"); err != nil {
		return err
	}
	nodes, err := d.runInVM(ctx, firstServer, "k3s kubectl get nodes")
	if err != nil {
		return err
	}
	if strings.Count(nodes, d.K3sVersion) != len(handBuiltNodes)+1 {
		return fmt.Errorf("all nodes should have k3s %s:\n%s", d.K3sVersion, nodes)
	}
	return d.checkApplyDoesNothing(ctx, d.adoptedSpec())
}

func (d *demo) checkNodeIsReady(ctx context.Context, name string) error {
	_, err := d.runInVM(ctx, firstServer, "k3s kubectl wait --for=condition=Ready --timeout=1s node/"+name)
	return err
}
