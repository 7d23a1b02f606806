package k3s

import (
	"testing"
)

func TestEtcdDamageIsRecognizedOnlyWhenItEndsK3s(t *testing.T) {
	const (
		start = "Starting k3s.service - Lightweight Kubernetes...\n"
		crc   = `level=fatal msg="starting kubernetes: walpb: crc mismatch"` + "\n"
	)
	for name, c := range map[string]struct {
		needs Needs
		want  bool
	}{
		"the log":              {Needs{Log: start + crc}, true},
		"the database":         {Needs{Log: start + "panic: freepages: failed to get all reachable pages (page 7: multiple references)\n\ngoroutine 1 [running]:\n"}, true},
		"the snapshot file":    {Needs{Log: start + `{"level":"panic","error":"failed to find database snapshot file (snap: snapshot file doesn't exist)"}`}, true},
		"systemd tries again":  {Needs{Log: start + crc + start, Restarts: 1}, true},
		"a user tries again":   {Needs{Log: start + crc + start}, false},
		"k3s has worked since": {Needs{Log: start + crc + start + "Started k3s.service - Lightweight Kubernetes.\n", Restarts: 1}, false},
		"etcd skips the file":  {Needs{Log: start + `{"level":"warn","msg":"failed to read a snap file","error":"snap: crc mismatch"}`}, false},
		"the disk is full":     {Needs{Log: start + `{"level":"panic","msg":"failed to open database","error":"no space left on device"}`}, false},
		"k3s runs":             {Needs{}, false},
	} {
		if got := c.needs.HasDamagedEtcd(); got != c.want {
			t.Errorf("%s: HasDamagedEtcd = %t, want %t", name, got, c.want)
		}
	}
}
