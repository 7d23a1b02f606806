package daemon

import (
	"syscall"
	"time"
)

// RelaxTimers lets the kernel fire this process's timers up to a millisecond late. After each wakeup, Go's
// runtime polls in sleeps of 20 µs, which is a third of an idle controller's CPU time. It is not for the agent:
// VMs that it starts would inherit the setting.
func RelaxTimers() {
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0) // it only saves time
}
