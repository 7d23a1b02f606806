package k3s

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const manifestsDir = dataDir + "/server/manifests"

// deployer is k3s's deploy controller with the objects that the lab has (deployed.go).
type deployer struct {
	*server
	done map[string]string // by file: what was deployed
}

// object is what a manifest holds, as far as the lab knows it.
type object struct {
	Kind string `yaml:"kind"`
	Meta struct {
		Name        string            `yaml:"name"`
		Namespace   string            `yaml:"namespace"`
		Labels      map[string]string `yaml:"labels"`
		Annotations map[string]string `yaml:"annotations"`
	} `yaml:"metadata"`
	Spec any `yaml:"spec"`
}

// run checks the files periodically: every 15 s on a real system.
func (d *deployer) run(ctx context.Context) {
	for sleep.For(ctx, controllerTick) {
		files, err := d.v.ReadDir(manifestsDir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.logf("error", "Failed to process config: %v", err)
		}

		var failures []string
		for _, f := range files {
			text, err := d.v.ReadFile(manifestsDir + "/" + f.Name())
			if err != nil || !strings.HasSuffix(f.Name(), ".yaml") {
				continue
			}
			if old, known := d.done[f.Name()]; known && old == string(text) {
				continue
			}

			addon, _, _ := strings.Cut(f.Name(), ".")
			if err := d.deploy(ctx, addon, text); err != nil {
				failures = append(failures, fmt.Sprintf("failed to process %s/%s: %v", manifestsDir, f.Name(), err))
				continue
			}
			d.done[f.Name()] = string(text)
		}
		if len(failures) > 0 {
			d.logf("error", "Failed to process config: %s", strings.Join(failures, "\n"))
		}
	}
}

// deploy applies a manifest, and then gives its Addon the checksum.
func (d *deployer) deploy(ctx context.Context, addon string, text []byte) error {
	objects := parseObjects(text)
	for _, o := range objects {
		if err := o.validate(); err != nil {
			return fmt.Errorf("failed to create %s/%s apps/v1, Kind=%s for  kube-system/%s: %w", cmp.Or(o.Meta.Namespace, "default"), o.Meta.Name, o.Kind, addon, err)
		}
	}
	if err := d.store().deployManifest(ctx, addon, objects); err != nil {
		return err
	}

	_, err := d.store().changeDeployed(ctx, deployedKey("addons", "kube-system", addon), func(o *namespaceObject) error {
		o.Meta.Name = addon
		o.Spec = map[string]string{"checksum": fmt.Sprintf("%x", sha256.Sum256(text))}
		return nil
	})
	return err
}

// validate rejects a Deployment whose selector does not match its pods. The lab accepts everything else.
func (o object) validate() error {
	var d deployment
	text, _ := json.Marshal(o.Spec)
	_ = json.Unmarshal(text, &d.Spec) // other kinds have other fields
	if o.Kind != "Deployment" || d.Spec.Selector == nil {
		return nil
	}

	for key, value := range d.Spec.Selector.Labels {
		if labels := d.Spec.Template.Meta.Labels; labels[key] != value {
			return fmt.Errorf("Deployment.apps %q is invalid: spec.template.metadata.labels: Invalid value: %#v: `selector` does not match template `labels`", o.Meta.Name, labels) //nolint:staticcheck // the text of Kubernetes
		}
	}
	return nil
}

// parseObjects returns the documents of a manifest, up to the first invalid one.
func parseObjects(manifest []byte) []object {
	var objects []object
	decoder := yaml.NewDecoder(bytes.NewReader(manifest))
	for {
		var o object
		if decoder.Decode(&o) != nil {
			return objects
		}
		objects = append(objects, o)
	}
}

// checkAddressFamilies refuses addresses that do not fit to those of the pods.
func (c config) checkAddressFamilies() error {
	has := func(list []string) (v4, v6 bool) {
		for _, text := range list {
			if strings.Contains(text, ":") {
				v6 = true
			} else {
				v4 = true
			}
		}
		return v4, v6
	}

	pods := c.list("cluster-cidr")
	services := c.list("service-cidr")
	node := c.list("node-ip")
	pods4, pods6 := has(pods)
	services4, services6 := has(services)
	sameFamilies := services4 == pods4 && services6 == pods6
	if len(pods) > 0 && len(services) > 0 && !sameFamilies {
		return fmt.Errorf("cluster-cidr: %v and service-cidr: %v, must share the same IP version (IPv4, IPv6 or dual-stack)", pods, services)
	}

	n4, n6 := has(node)
	lacks4 := pods4 && !n4
	lacks6 := pods6 && !n6
	if len(pods) > 0 && len(node) > 0 && (lacks4 || lacks6) {
		return fmt.Errorf("cluster-cidr: %v and node-ip: %v, must share the same IP version (IPv4, IPv6 or dual-stack)", pods, node)
	}
	return nil
}

// checkKernelFlags checks the kernel settings that the kubelet requires with protect-kernel-defaults.
func (p *process) checkKernelFlags() error {
	if !p.cfg.isEnabled("protect-kernel-defaults") && !slices.Contains(p.cfg.list("kubelet-arg"), "protect-kernel-defaults=true") {
		return nil
	}

	var wrong []string
	for _, f := range [][2]string{{"vm/overcommit_memory", "1"}, {"vm/panic_on_oom", "0"}, {"kernel/panic", "10"}, {"kernel/panic_on_oops", "1"}} {
		b, err := p.v.ReadFile("/proc/sys/" + f[0])
		got := strings.TrimSpace(string(b))
		if err != nil || got != f[1] {
			wrong = append(wrong, fmt.Sprintf("invalid kernel flag: %s, expected value: %s, actual value: %s", f[0], f[1], got))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("kubelet exited: failed to run Kubelet: [%s]", strings.Join(wrong, ", "))
	}
	return nil
}
