package remediation

import "github.com/homeiac/homelab/internal/sys/version"

// ForOtherVersion returns the two fixes for an hlctl whose version differs from that of the controller. Commits have no order,
// so only the user knows which version is newer.
func ForOtherVersion(controller string) (upgrade, install Fix) {
	upgrade = UpgradeHosts.To("if hlctl is newer, upgrade the hosts")
	install = OnHost("", "otherwise, in your clone", "git checkout %s && make install", version.Revision(controller))
	return upgrade, install
}
