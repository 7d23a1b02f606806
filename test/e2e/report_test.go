//go:build e2e

package e2e

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// Each secret is the marker, followed by its own name. It has only small letters, like an ordinary word.
const secretMarker = "zebra"

// readBundle returns the content of all files in a support bundle in the lab's folder.
func (l *lab) readBundle(name string) string {
	l.t.Helper()
	info, err := os.Stat(l.path(name))
	expect.NoError(l.t, "Stat", err)
	expect.Equal(l.t, "mode of the bundle", info.Mode(), 0o600)

	text, err := exec.Command("tar", "-xOf", l.path(name)).Output()
	expect.NoError(l.t, "tar", err)
	return string(text)
}

func TestReportContainsNoSecret(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2, more: realNodeGrace})
	refuser := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "zebraanswer "+r.RequestURI, http.StatusForbidden)
	}))
	defer refuser.Close()
	address := refuser.Listener.Addr().String()

	file := func(name, text string) string {
		if err := os.WriteFile(l.path("files", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return l.path("files", name)
	}

	l.configure("controller", "controller-1", `notify: {urls: ["ntfy://me:zebranotify@`+address+`/zebratopic?scheme=http"]}
mqtt: {broker: "mqtt://`+address+`", username: zebramqttuser, passwordFile: `+file("mqtt", "zebramqtt")+`}
metrics: {listen: "`+l.net+`.201:8411", tokenFile: `+file("metrics", strings.Repeat("zebrametrics", 4))+`}`)
	l.awaitOnline("pve1", "pve2")

	spec := l.withShortTimeouts(l.spec, func(d doc) {
		at(d, "defaults", "timeouts")["verify"] = "10s"
		at(d, "defaults")["cloudInit"] = doc{"write_files": []doc{{"path": "/etc/key", "content": "zebracloudinit"}}}
		at(d, "guests", "k3s-1")["verify"] = []string{"echo zebraoutput; test zebraverify = open"}
		at(d, "guests", "k3s-2")["cloudInit"] = doc{"runcmd": []string{"echo '**zebralog** <b>' >&2; exit 1"}}
		k3s := at(d, "k3s")
		k3s["env"] = doc{"HTTPS_PROXY": refuser.URL + "/zebraproxy", "API_TOKEN": "zebraenv"} // a password in a proxy is refused
		k3s["verify"] = []string{"test zebracluster = open"}
		k3s["snapshots"] = doc{"every": 0} // or the last run may be the controller's own
		k3s["manifests"] = []string{file("secret.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: zebramanifest}}\n")}
		k3s["registries"] = file("registries.yaml", "configs: {example.org: {auth: {username: me, password: zebraregistry}}}\n")
		at(k3s, "config")["kube-apiserver-arg"] = []string{"oidc-client-secret=zebraconfig"}
		k3s["servers"] = doc{"config": doc{"kube-scheduler-arg": []string{"token=zebraservers"}}}
		k3s["agents"] = doc{"config": doc{"kubelet-arg": []string{"provider-id=zebraagents"}}}
		at(d, "guests", "k3s-1")["k3s"] = doc{"role": "server", "config": doc{"kube-proxy-arg": []string{"token=zebranode"}}}
		d["backups"] = doc{
			"folder": l.path("files", "zebrafolder"),
			"s3":     doc{"url": refuser.URL + "/zebrabucket/homelab", "credentials": file("s3.env", "AWS_ACCESS_KEY_ID=zebrakeyid\nAWS_SECRET_ACCESS_KEY=zebrakey\n")},
		}
	})

	// check proves that the commands quote some secrets, and that the report has those messages without any.
	check := func(quoted []string, kept ...string) {
		t.Helper()
		shown := l.hlctl("doctor", "--report", l.path("report.md")).stdout + l.hlctl("runs", "show").stdout
		for _, secret := range quoted {
			if !strings.Contains(shown, secret) {
				t.Errorf("nothing quotes %s, so its absence proves nothing:\n%s", secret, shown)
			}
		}

		token, err := readSparseFile(filepath.Join(l.guestFiles("k3s-1"), "var/lib/rancher/k3s/server/token"))
		if err != nil {
			t.Fatal(err)
		}
		_, password, _ := strings.Cut(strings.TrimSpace(string(token)), "::server:")
		l.hlctl("doctor", "--bundle", l.path("bundle.tar.gz"))
		bundle := l.readBundle("bundle.tar.gz")
		expect.Contains(t, bundle, "pve-qemu-kvm", "msg=call", "coredns-", "state of the guest", "apiVersion: homelab/v1")
		for line := range strings.Lines(bundle) {
			expect.Absent(t, line, secretMarker, password, "PRIVATE KEY")
		}

		report := l.read("report.md")
		for _, secret := range []string{secretMarker, password, "://", "127.", l.dir, "BEGIN", "ssh-ed25519", "echo", "<b>"} {
			if strings.Contains(report, secret) {
				t.Errorf("the report has %q:\n%s", secret, report)
			}
		}
		for _, want := range kept {
			if !strings.Contains(report, want) {
				t.Errorf("the report lacks %q:\n%s", want, report)
			}
		}
	}

	l.mustApply(spec, 3)
	l.hlctl("backup", "create") // the problems show that it has failed
	check([]string{"zebraverify", "zebraoutput", "zebralog", "zebrafolder", "zebrabucket"},
		"| verify-failed |", "| cloud-init-failed |", "| backup-overdue |", "verify k3s-1 on pve1: …: exit 1", "| pve1 | local | dir |", "| v1.35.0+k3s1 |")

	l.apply(l.writeEditedSpec(spec, func(d doc) {
		delete(at(d, "guests", "k3s-1"), "verify")
		at(d, "images")["other"] = doc{
			"url": "http://me:zebraimage@" + address + "/zebrapath.img?token=zebraquery", "mirrors": []string{refuser.URL + "/zebramirror.img"}, "sha256": strings.Repeat("ab", 32),
		}
		at(d, "guests")["vm"] = doc{"host": "pve1", "vmid": 250, "image": "other", "networks": []string{"lan"}}
	}))
	l.mustSay(l.hlctl("pause", "zebrapause"), 0)
	check([]string{"zebrapath", "zebramirror", "zebrapause"}, "| paused |", "| refused | k3s-2 |", "the server returned 403 Forbidden")

	l.fault("controller-kill", "controller-1")
	l.mustSay(l.hlctl("doctor", "--bundle", l.path("bundle.tar.gz")), 1, "read it before you share it")
	expect.Contains(t, l.readBundle("bundle.tar.gz"), "hlctl reached no controller")
}
