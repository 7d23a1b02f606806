package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// installController replaces a controller's keys, settings and state with those in a folder of hlctl recover, as hlctl does on a
// real host. The controller keeps its name and its address.
func (l *Lab) installController(name, folder string) error {
	if _, err := os.Stat(filepath.Join(folder, "revocations.pem")); err != nil || filepath.Base(folder) != "controller-"+name {
		return fmt.Errorf("%s is not the folder that hlctl recover --no-ssh --controller %s writes", folder, name)
	}
	if err := l.faultControllerKill(name, nil); err != nil {
		return err
	}

	home := filepath.Dir(l.controllerConfig(name))
	state := filepath.Join(home, "state")
	if err := errors.Join(os.RemoveAll(state), os.CopyFS(state, os.DirFS(folder))); err != nil {
		return err
	}

	cert, key := l.certFiles(name)
	issuingCert, issuingKey := l.issuingFiles(name)
	errs := []error{applyRecoveredSettings(l.controllerConfig(name), state)}
	for file, place := range map[string]string{
		"controller.crt": cert, "controller.key": key, "issuing-ca.pem": issuingCert, "issuing-ca.key": issuingKey,
		"ca.crt": filepath.Join(home, "ca.pem"), "gossip.keys": filepath.Join(home, "gossip.keys"), "fleet.key": l.path("pki", "fleet.key"),
	} {
		errs = append(errs, os.Rename(filepath.Join(state, file), place))
	}
	return errors.Join(errs...)
}

// applyRecoveredSettings gives a configuration only those optional sections that hlctl recover wrote, as on a new host.
func applyRecoveredSettings(config, state string) error {
	old, oldErr := os.ReadFile(config)
	written, writtenErr := os.ReadFile(filepath.Join(state, "controller.yaml"))
	written = bytes.ReplaceAll(written, []byte("/var/lib/hl-controller"), []byte(state))
	var ours, theirs map[string]any
	if err := errors.Join(oldErr, writtenErr, yaml.Unmarshal(old, &ours), yaml.Unmarshal(written, &theirs)); err != nil {
		return err
	}

	for _, key := range []string{"notify", "mqtt", "metrics", "web"} {
		delete(ours, key)
		if section, there := theirs[key]; there {
			ours[key] = section
		}
	}

	text, err := yaml.Marshal(ours)
	if err != nil {
		return err
	}
	return os.WriteFile(config, text, 0o600)
}
