//go:build e2e

package e2e

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// What k3s reads beside its config.yaml comes with the first apply and follows the Spec afterwards: what
// it deploys by itself without an interruption, and is removed again; the rest with a restart of k3s. The
// API answers at the address that the servers share, also when the one that had it is gone.
func TestK3sGetsItsOtherFiles(t *testing.T) {
	begin(t)
	l := newLab(t, options{})

	apps := filepath.Join(l.dir, "apps")
	space := func(name string) {
		l.t.Helper()
		if err := os.WriteFile(filepath.Join(apps, name+".yaml"), []byte("apiVersion: v1\nkind: Namespace\nmetadata: {name: "+name+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(apps, 0o700); err != nil {
		t.Fatal(err)
	}
	space("db")

	vip := l.net + ".250"
	spec := l.edited(l.hasty(l.spec), func(d doc) {
		k := at(d, "k3s")
		k["endpoint"] = doc{"vip": vip}
		k["manifests"] = []string{apps}
		k["env"] = doc{"HTTPS_PROXY": "http://192.0.2.1:3128"}
		k["registries"] = doc{"mirrors": doc{"docker.io": doc{"endpoint": []string{"https://mirror.example.org"}}}}
		at(d, "k3s", "config")["protect-kernel-defaults"] = true
	})

	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	there := func(space string) bool {
		return l.hlctl("exec", "k3s-2", "--", "sudo", "k3s", "kubectl", "get", "namespace", space).exit == 0
	}
	l.eventually("the manifest is deployed", func() (bool, string) { return there("db"), "" })

	client := http.Client{Timeout: time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	answers := func() (bool, string) {
		resp, err := client.Get("https://" + vip + ":6443/ping")
		if err != nil {
			return false, err.Error()
		}
		return resp.Body.Close() == nil, ""
	}
	l.eventually("the API answers at the shared address", answers)
	for began := time.Now(); time.Since(began) < 4*time.Second; client.CloseIdleConnections() {
		if ok, why := answers(); !ok {
			t.Fatalf("the shared address was given up while its lease was renewed: %s", why)
		}
	}

	if err := os.Remove(filepath.Join(apps, "db.yaml")); err != nil {
		t.Fatal(err)
	}
	space("mail")
	l.mustTell(l.mustDo(0, "apply", "-f", spec, "--destroy", "namespace/db"), "updated the k3s files")
	l.mustBeHealthy(names(3)...)
	l.eventually("the manifests follow the Spec", func() (bool, string) { return there("mail") && !there("db"), "" })
	l.mustChangeNothing(spec)

	// A host without power closes no socket. Whichever server has the address, one of these takes it away.
	for _, host := range l.hostNames() {
		l.fault("host-off", host)
		l.eventually("the shared address answers without "+host, func() (bool, string) {
			for range 10 { // not by luck
				client.CloseIdleConnections()
				if ok, why := answers(); !ok {
					return false, why
				}
			}
			return true, ""
		})
		l.fault("host-on", host, "20m", "0s")
		l.awaitState(host, "online")
		l.completesWhatCameBack(spec)
	}

	l.qm("pve1", "stop", "201")
	l.eventually("another server has the shared address", answers)
}
