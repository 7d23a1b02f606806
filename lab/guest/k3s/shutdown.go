package k3s

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

const kubeletDropIns = dataDir + "/agent/etc/kubelet.conf.d"

// shutdownConfig is what the kubelet's files say about a shutdown.
type shutdownConfig struct {
	Period     time.Duration `yaml:"shutdownGracePeriod"`
	ByPriority []struct {
		Priority int
		Seconds  int `yaml:"shutdownGracePeriodSeconds"`
	} `yaml:"shutdownGracePeriodByPodPriority"`
}

// kubeletFiles returns the kubelet's configuration files. From v1.32 on, k3s writes its defaults into the folder of
// drop-ins, and copies the file of the kubelet-arg config there. That copy stays when the argument goes.
func (k *kubelet) kubeletFiles() (files []string, err error) {
	for _, arg := range k.cfg["kubelet-arg"] {
		if file, ok := strings.CutPrefix(strings.TrimLeft(arg, "-"), "config="); ok {
			files = []string{file}
		}
	}
	if minor, _ := minorAndPatch(k.version); minor < 32 {
		return files, nil
	}

	if len(files) > 0 {
		text, err := k.v.ReadFile(files[0])
		if err == nil {
			err = k.v.Put(kubeletDropIns+"/10-cli-config.conf", text, 0o600)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := k.v.Put(kubeletDropIns+"/00-k3s-defaults.conf", []byte("shutdownGracePeriod: 0s\n"), 0o600); err != nil {
		return nil, err
	}

	entries, err := k.v.ReadDir(kubeletDropIns)
	files = nil
	for _, e := range entries {
		if path.Ext(e.Name()) == ".conf" {
			files = append(files, path.Join(kubeletDropIns, e.Name()))
		}
	}
	return files, err
}

func (k *kubelet) readShutdownConfig() (c shutdownConfig, err error) {
	files, err := k.kubeletFiles()
	if err != nil {
		return c, err
	}
	for _, file := range files {
		text, err := k.v.ReadFile(file)
		if err == nil {
			err = yaml.Unmarshal(text, &c)
		}
		if err != nil {
			return c, fmt.Errorf("kubelet exited: failed to merge kubelet configs: %w", err)
		}
	}

	if c.Period > 0 && len(c.ByPriority) > 0 {
		return c, errors.New("kubelet exited: invalid configuration: Cannot specify both shutdownGracePeriodByPodPriority and shutdownGracePeriod at the same time")
	}
	return c, nil
}

// inhibitShutdown delays a shutdown until release is called, if logind allows the whole time. There are no pods to end, so
// the kubelet only logs what it would do.
func (k *kubelet) inhibitShutdown(c shutdownConfig) (release func()) {
	total := c.Period
	for _, group := range c.ByPriority {
		total += time.Duration(group.Seconds) * time.Second
	}
	if total == 0 {
		return func() {}
	}

	if total > k.o.InhibitDelayMax() {
		err := k.v.Put("/etc/systemd/logind.conf.d/99-kubelet.conf", fmt.Appendf(nil, "[Login]\nInhibitDelayMaxSec=%.0f\n", total.Seconds()), 0o644)
		if err != nil || total > k.o.InhibitDelayMax() {
			k.logf("error", "Failed to start node shutdown manager: unable to update logind InhibitDelayMaxSec to %s", total)
			return func() {}
		}
	}

	return k.o.Inhibit("kubelet", func() {
		k.info("Shutdown manager processing shutdown event")
		for _, group := range c.ByPriority {
			k.info("Shutdown manager killing pods from priority %d", group.Priority)
		}
	})
}
