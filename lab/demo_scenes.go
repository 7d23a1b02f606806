package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// vmConfigs returns the VM configurations of all hosts, by host and VMID.
func (d *demo) vmConfigs() (map[string]string, error) {
	all := map[string]string{}
	for _, host := range d.HostNames() {
		files, err := filepath.Glob(filepath.Join(d.confDir(host), "*.conf"))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			all[host+"/"+strings.TrimSuffix(filepath.Base(file), ".conf")] = string(data)
		}
	}
	return all, nil
}

// checkNoAPIConnections checks the connections to the hosts' API ports.
func (d *demo) checkNoAPIConnections() error {
	for _, host := range d.HostNames() {
		data, err := os.ReadFile(d.apiConnections(host))
		if err == nil && len(data) > 0 {
			return fmt.Errorf("there was a connection to port %d of %s: %s", apiPort, host, data)
		}
	}
	return nil
}

func (d *demo) newNode(ctx context.Context) error {
	if err := d.applyAndWait(ctx, d.specPath(), 3); err != nil {
		return err
	}

	return d.checkOnlyAddsVM(func() error {
		if err := d.startLab(ctx, 4); err != nil {
			return err
		}
		return d.applyAndWait(ctx, d.path("homelab-4.yaml"), 4)
	}, "pve4", firstVMID+3, "vmbr0")
}

// checkOnlyAddsVM checks that add creates one VM on a bridge, perhaps with its template, and touches neither another VM nor another host.
func (d *demo) checkOnlyAddsVM(add func() error, host string, vmid int, bridge string) error {
	before, err := d.vmConfigs()
	if err != nil {
		return err
	}
	earlier, err := d.programCalls()
	if err != nil {
		return err
	}

	if err := add(); err != nil {
		return err
	}

	after, err := d.vmConfigs()
	if err != nil {
		return err
	}
	for name, text := range before {
		if after[name] != text {
			return fmt.Errorf("the configuration of %s was touched:\n%s", name, after[name])
		}
	}
	maps.DeleteFunc(after, func(name, text string) bool { return before[name] == "" && strings.Contains(text, "\ntemplate: 1\n") })
	added := host + "/" + strconv.Itoa(vmid)
	if len(after) != len(before)+1 || !strings.Contains(after[added], "bridge="+bridge) {
		return fmt.Errorf("there should be one VM more, %s, on %s; there are %v", added, bridge, slices.Sorted(maps.Keys(after)))
	}

	all, err := d.programCalls()
	if err != nil {
		return err
	}
	for _, c := range all[len(earlier):] {
		if c.isMutating() && c.Host != host {
			return fmt.Errorf("another host was touched: %s", c)
		}
	}
	return nil
}

func (d *demo) secondRun(ctx context.Context) error {
	if err := d.applyAndWait(ctx, d.specPath(), 5); err != nil {
		return err
	}
	return d.checkApplyDoesNothing(ctx, d.specPath())
}

// checkApplyDoesNothing applies a Spec that is applied already.
func (d *demo) checkApplyDoesNothing(ctx context.Context, spec string) error {
	earlier, err := d.programCalls()
	if err != nil {
		return err
	}

	second, err := d.apply(ctx, spec)
	if err != nil {
		return err
	}
	if !second.didNothing() {
		return fmt.Errorf("the second apply says:\n%s%s", second.stdout, second.stderr)
	}

	third, err := d.hlctl(ctx, "apply", "-f", spec, "--yes", "-o", "json")
	if err != nil {
		return err
	}
	if !strings.Contains(third.stdout, `"mutatingCalls":0`) {
		return fmt.Errorf("its summary counts changes:\n%s", third.stdout)
	}

	all, err := d.programCalls()
	if err != nil {
		return err
	}
	for _, c := range all[len(earlier):] {
		if c.isMutating() {
			return fmt.Errorf("something was changed: %s", c)
		}
	}
	return nil
}

func (c callResult) didNothing() bool { return strings.Contains(c.stdout+c.stderr, "nothing to do") }

// apiClosed begins with the API's certificate expired, then goes on with the port closed.
func (d *demo) apiClosed(ctx context.Context) error {
	for _, host := range d.HostNames() {
		if err := d.Fault("api-cert", host, "expired"); err != nil {
			return err
		}
	}
	if _, err := d.apply(ctx, d.specPath()); err != nil {
		return err
	}

	if err := d.startLab(ctx, 4); err != nil {
		return err
	}
	for _, host := range d.HostNames() {
		if err := d.Fault("api-close", host); err != nil {
			return err
		}
	}
	if err := d.applyAndWait(ctx, d.path("homelab-4.yaml"), 4); err != nil {
		return err
	}

	again, err := d.apply(ctx, d.path("homelab-4.yaml"))
	if err != nil {
		return err
	}
	if !again.didNothing() {
		return fmt.Errorf("the second apply says:\n%s%s", again.stdout, again.stderr)
	}
	return d.checkNoAPIConnections()
}

func (d *demo) joinCluster(ctx context.Context) error {
	if err := d.applyAndWait(ctx, d.specPath(), 3); err != nil {
		return err
	}

	trees, err := d.guestDirs()
	if err != nil {
		return err
	}
	if len(trees) != 3 {
		return fmt.Errorf("%d guests have files, not 3", len(trees))
	}

	nodes, err := d.checkNodeVersions(ctx, d.K3sVersion)
	if err != nil {
		return err
	}
	if nodes != 3 {
		return fmt.Errorf("there are %d nodes, not 3", nodes)
	}

	token, err := os.ReadFile(filepath.Join(trees[0], "var/lib/rancher/k3s/server/token"))
	if err != nil {
		return err
	}
	if err := d.checkTokenNotLeaked(token, trees); err != nil {
		return err
	}

	again, err := d.apply(ctx, d.specPath())
	if err == nil && !again.didNothing() {
		err = fmt.Errorf("nodes of the cluster were not skipped:\n%s%s", again.stdout, again.stderr)
	}
	return err
}

// guestDirs returns the folders with the files of all guests.
func (d *demo) guestDirs() ([]string, error) {
	var list []string
	for _, host := range d.HostNames() {
		found, err := d.treesOn(host, "*")
		if err != nil {
			return nil, err
		}
		list = append(list, found...)
	}
	return list, nil
}

// checkTokenNotLeaked searches every file of the lab for the token's password. It is allowed only in k3s's own folders
// in the guests, and in files for root beside the hosts' snapshots.
func (d *demo) checkTokenNotLeaked(token []byte, trees []string) error {
	_, password, ok := bytes.Cut(bytes.TrimSpace(token), []byte("::server:"))
	if !ok || len(password) < 16 {
		return errors.New("the server's token has an unknown format")
	}

	return filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil //nolint:nilerr // gone while we looked, or no file
		}
		for _, t := range trees {
			inside, ok := strings.CutPrefix(path, t+"/")
			if ok && (strings.HasPrefix(inside, "var/lib/rancher/k3s/") || strings.HasPrefix(inside, "etc/rancher/")) {
				return nil
			}
		}

		info, err := e.Info()
		if err != nil || info.Size() > 32<<20 {
			return nil //nolint:nilerr // images are no text
		}
		if strings.HasSuffix(filepath.Dir(path), "/agent/state/snapshots") && info.Mode().Perm() == 0o600 {
			return nil
		}

		data, err := os.ReadFile(path)
		if err == nil && bytes.Contains(data, password) {
			return fmt.Errorf("the token appears in %s", path)
		}
		return nil
	})
}
