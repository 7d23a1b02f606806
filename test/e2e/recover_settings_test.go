//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/test/expect"
)

func TestRecoverRestoresTheSettings(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 1})
	l.mustApply(l.spec, 0)
	l.mustSay(l.hlctl("backup", "create"), 0)

	newest := func() string {
		files, _ := backup.Folder(l.path("hosts/pve1/agent/state/backups")).List(t.Context())
		return fmt.Sprint(files)
	}
	var beats atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/s3cret" {
			beats.Add(1)
		}
	}))
	defer service.Close()

	// The new URL causes a backup by itself.
	before := newest()
	l.mustSay(l.hlctl("notify", "add", "ntfy://"+l.notificationReceiver()), 0)
	l.eventually("a backup of the added URL", func() (bool, string) { return newest() != before, before })

	l.fault("controller-kill", "controller-1")
	before = newest()
	mustWrite(t, l.path("controllers/controller-1/beat"), service.URL+"/s3cret\n")
	mustWrite(t, l.path("controllers/controller-1/token"), strings.Repeat("a", 32))
	replaceInFile(t, l.path("controllers/controller-1/controller.yaml"), "\nadvertise:", fmt.Sprintf(`
notify: {urls: ["generic+%s/"], heartbeatFile: beat}
metrics: {listen: "%s.201:8411", tokenFile: token}
web: {address: "%[2]s.201:8480"}
advertise:`, service.URL, l.net))
	l.fault("controller-start", "controller-1")
	l.eventually("a heartbeat, and a backup of the new settings", func() (bool, string) { return beats.Load() > 0 && newest() != before, before })

	l.fault("controller-kill", "controller-1")
	l.config = l.savedKeys()
	h := newSSHHost(l, "spare", l.net+".220")
	args := slices.Concat([]string{"recover", "--package", l.path("dist"), "--checksum", h.buildPackage(), "--hosts", l.net + ".1", "--yes"}, h.loginArgs())
	taken, err := net.Listen("tcp", l.net+".220:8411") // another program has the port of the metrics
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	t.Log(l.mustSay(l.hlctl(args...), 0, "the backup's settings for notifications, metrics and the dashboard", "The dashboard is at "+l.net+".220:8480"))
	l.mustSay(l.hlctl("notify", "test"), 0, "generic: ok", "ntfy: ok", "heartbeat: ok")
	l.mustSay(l.hlctl("dashboard", "--invite", "viewer"), 0, "https://"+l.net+".220:8480")
	secret := h.path("/var/lib/hl-controller/restored-heartbeat.url")
	info, err := os.Stat(secret)
	if err != nil {
		t.Fatalf("os.Stat: %v", err)
	}
	expect.Equal(t, "info.Mode.Perm", info.Mode().Perm(), 0o600)

	// The host's own settings win, except those with which its controller would not start.
	h.stopDaemon("hl-controller.service")
	replaceInFile(t, h.path("/etc/homelab/controller.yaml"), ":8480", ":8481")
	if err := os.Remove(secret); err != nil {
		t.Fatal(err)
	}
	l.mustSay(l.hlctl(args...), 0, "the backup's settings for notifications the host keeps its own settings for metrics and the dashboard")
	l.mustSay(l.hlctl("notify", "test"), 0, "heartbeat: ok")
	l.mustSay(l.hlctl("dashboard", "--invite", "viewer"), 0, ":8481")
}
