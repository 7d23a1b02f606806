//go:build race

package labtest

import (
	"runtime"
	"syscall"
)

// raceExitCode is the exit code that the race detector gives to a program with a race.
const raceExitCode = 66

// Exit exits a program of the lab. It avoids os.Exit, where the race detector waits a second for further races.
// A race that was already detected still causes a failure.
func Exit(code int) {
	if runtime.RaceErrors() > 0 {
		code = raceExitCode
	}
	syscall.Exit(code)
}
