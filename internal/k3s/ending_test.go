package k3s

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestTheLineThatEndedK3sDecides(t *testing.T) {
	const before = "level=info msg=\"Waiting for the API: 401 Unauthorized\"\nI0102 leaderelection.go:304] err=\"context deadline exceeded\"\n"
	const after = "\n{\"level\":\"warn\",\"error\":\"etcdserver: server stopped\"}\nlevel=fatal msg=\"context canceled\"\n"

	for line, kind := range map[string]FailureKind{
		`E0102 10:00:11.100000 900 controllermanager.go:413] "leaderelection lost/stopped"`: FailureSlow,
		`level=error msg="Shutdown request received: no space left on device"`:              FailureOther,
		`level=fatal msg="failed to start the controllers: context deadline exceeded"`:      FailureOther,
		`panic: runtime error: index out of range`:                                          FailureOther,
	} {
		f := ClassifyFailure(before+line+after, FailureContext{JoinsNothing: true})
		expect.Equal(t, "kind of "+line, f.Kind, kind)
		expect.Equal(t, "quoted line", f.Line, line)
		expect.Equal(t, "EndingLine", EndingLine(before+line+after), line)
	}
}

func TestAnUnknownFailureQuotesTheProgram(t *testing.T) {
	for line, after := range map[string]string{
		"tar: bin/containerd: Cannot write: Structure needs cleaning":                  "\nShutting down",
		"E0102 manager.go:294] Registration failed: inotify_init: too many open files": "\nShutting down",
		"Illegal instruction": "",
	} {
		expect.Equal(t, "quoted line", ClassifyFailure(line+after+"\n-- No entries --\n", FailureContext{}).Line, line)
	}
}
