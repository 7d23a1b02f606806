package k3s

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/setting"
)

func TestFilesBesideTheConfiguration(t *testing.T) {
	x := Extras{
		Registries: "mirrors: {}\n", Env: map[string]string{"HTTPS_PROXY": "http://192.0.2.1:3128", "A": `say "$x"`}, Images: []string{"/srv/kube-vip.tar.zst"},
		Manifests: map[string]string{"db": "kind: Namespace\n"}, VIP: netip.MustParseAddr("192.0.2.79"), Interface: "eth1",
		Config: map[string]any{"kubelet-arg": []string{"max-pods=50", "protect-kernel-defaults=true"}},
	}

	var b strings.Builder
	for _, f := range x.Files(Server) {
		b.WriteString("== " + f.Setting + " " + f.Path + " " + f.From + "\n" + f.Text)
		if !setting.ParseName("k3s." + f.Setting).IsK3sFile() {
			t.Error(f.Setting, "is not known as one that has a file")
		}
	}
	checkGolden(t, "files-server.txt", b.String())

	if all := x.Files(Agent); len(all) != 4 || all[1].Path != "/etc/default/k3s-agent" {
		t.Errorf("files of a worker = %v, want 4, of which the second is /etc/default/k3s-agent", all)
	}
	if all := (Extras{}).Files(Server); len(all) > 0 {
		t.Errorf("files without extras = %v, want none", all)
	}
}

func TestVIPsAreFoundInOurManifestAndInAnEnvironment(t *testing.T) {
	out := Extras{VIP: netip.MustParseAddr("192.0.2.79")}.VIPFile().Text + "PATH=/bin\x00bgp_peeraddress=192.0.2.1\x00address=192.0.2.80\x00"
	if got, want := fmt.Sprint(VIPsIn(out)), "[192.0.2.79 192.0.2.80]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
