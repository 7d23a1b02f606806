package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// installController replaces a controller's keys and state with those in a folder of hlctl recover, as hlctl does on a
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
	var errs []error
	for file, place := range map[string]string{
		"controller.crt": cert, "controller.key": key, "issuing-ca.pem": issuingCert, "issuing-ca.key": issuingKey,
		"ca.crt": filepath.Join(home, "ca.pem"), "gossip.keys": filepath.Join(home, "gossip.keys"), "fleet.key": l.path("pki", "fleet.key"),
	} {
		errs = append(errs, os.Rename(filepath.Join(state, file), place))
	}
	return errors.Join(errs...)
}
