package controller

import (
	"errors"
	"io/fs"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// repairHint is the fix for any damaged file of a controller, because each can be restored from the saved keys or a backup.
func (c Config) repairHint() remediation.Fix {
	return remediation.Recover.To("to restore the controller, run on your workstation", "root@"+c.Advertise)
}

// addRepairHint adds the fix to an error about the controller's keys or certificates.
func (c Config) addRepairHint(err error) error {
	if errors.Is(err, errdefs.ErrInvalid) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return remediation.Errorf("%w\n  the file is damaged, or the configuration names the wrong one\n  %s", err, c.repairHint())
	}
	return err
}
