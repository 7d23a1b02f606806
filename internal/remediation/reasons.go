package remediation

// These fixes appear in some texts of the status. hlctl hosts upgrade recognises its pause by its text.
// A screen that gives its own advice removes these fixes with Without.
var (
	EndPause     = Resume.To("end it with")
	CheckAgent   = OnHost("", "on the host", "systemctl status hl-agent")
	ListAgents   = Hosts.To("to see the names")
	InstallAgent = AddHost.To("to install one", "root@ADDRESS")
)

// ForRepairSuspended returns the fixes for a guest whose repair is suspended.
func ForRepairSuspended(guest string) []Fix {
	return []Fix{Why.To("to see why", guest), Resume.To("to allow another attempt", guest), Recreate.To("to recreate it", guest)}
}

// ForSuspendedPool returns the fixes for a ZFS pool that does no I/O. A normal shutdown can hang in that state.
func ForSuspendedPool(host, pool string) (resume, reset Fix) {
	resume = OnHost(host, "reconnect the disk. Then", "zpool clear %s", pool)
	reset = Drain.To("if that fails, drain the host", host).FollowedBy(Manual("then reset the host by hand"))
	return resume, reset
}

// Without returns a text without those of the given fixes that it contains.
func Without(words string, fixes ...Fix) string {
	return Text{Words: words, Fixes: fixes}.WithoutFixes()
}
