package daemon

import (
	"syscall"
	"time"
)

// RelaxTimers lets the kernel fire this process's timers up to 5 ms late. After each
// wakeup, Go's runtime polls with sleeps of 20 µs, which costs a third of an idle controller's CPU
// time. The agent must not call it, because the VMs that it starts would inherit the setting.
func RelaxTimers() {
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(5*time.Millisecond), 0) // only an optimization, so errors are ignored
}
