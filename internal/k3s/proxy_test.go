package k3s

import (
	"slices"
	"strings"
	"testing"
)

func TestProxyIsBypassedForSpecAddresses(t *testing.T) {
	x := Extras{Env: map[string]string{"https_proxy": "proxy.lan:3128", "NO_PROXY": ".lan, nas", "no_proxy": "nas,192.0.2.0/24"}, Direct: []string{"192.0.2.0/24", "k3s.lan"}}
	const direct = ".lan,nas,192.0.2.0/24,localhost,127.0.0.0/8,k3s.lan"
	file := x.Files(Agent)[0]
	if want := "NO_PROXY=\"" + direct + "\"\nhttps_proxy=\"proxy.lan:3128\"\n"; file.Text != want {
		t.Errorf("k3s gets:\n%s", file.Text)
	}

	p := x.Proxy()
	if want := (Proxy{"HTTPS_PROXY=proxy.lan:3128", "NO_PROXY=" + direct, "https_proxy=proxy.lan:3128", "no_proxy=" + direct}); !slices.Equal(p, want) {
		t.Errorf("downloads get %q", p)
	}
	if apt := p.AptConfig(); !strings.HasPrefix(apt, "Acquire::https::Proxy \"http://proxy.lan:3128\";\nAcquire::http::Proxy::nas \"DIRECT\";\n") {
		t.Errorf("apt gets:\n%s", apt)
	}
	if !strings.Contains(InstallScript(Install{Role: Agent, Proxy: p}), "export 'HTTPS_PROXY=proxy.lan:3128' ") {
		t.Error("the install script gets no proxy")
	}

	earlier := File{Text: "NO_PROXY=\".lan, nas\"\nhttps_proxy=\"proxy.lan:3128\"\nno_proxy=\"nas,192.0.2.0/24\"\n"}.Sum()
	if !file.MatchesSum(earlier) {
		t.Error("a node of an earlier release would restart")
	}
	if file.MatchesSum("") {
		t.Error("a node without the file would not restart")
	}

	more := Extras{Env: x.Env, Direct: []string{"198.51.100.0/24"}}.Files(Agent)[0]
	if !more.MatchesSum(file.Sum()) || !file.MatchesSum(File{Text: file.Text}.Sum()) {
		t.Error("our own additions restart k3s")
	}
	if (Extras{Env: map[string]string{"https_proxy": "other.lan:3128"}}).Files(Agent)[0].MatchesSum(file.Sum()) {
		t.Error("another proxy does not restart k3s")
	}

	if none := (Extras{Env: map[string]string{"NO_PROXY": "nas"}, Direct: x.Direct}); none.Proxy() != nil || none.Files(Agent)[0].Text != "NO_PROXY=\"nas\"\n" {
		t.Error("NO_PROXY alone counts as a proxy")
	}
}
