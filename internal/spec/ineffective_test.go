package spec

import (
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestParseWarnsOfSettingsThatWillNotWork(t *testing.T) {
	const (
		object = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
		writes = "cloudInit: {write_files: [{path: /etc/rancher/k3s/registries.yaml}, {path: /etc/default/k3s}]}"
	)
	manifests := func(a, b string) []string {
		return []string{"CLUSTER", "manifests: [{a: " + strconv.Quote(a) + ", b: " + strconv.Quote(b) + "}]"}
	}

	for _, c := range []struct {
		lines []string
		want  string
	}{
		{[]string{"GUEST", "options: {ostyp: l26}"}, "did you mean ostype?"},
		{[]string{"GUEST", "options: {prot: 1}"}, "did you mean protection?"},
		{[]string{"GUEST", "options: {ostype: l26, serial1: socket, balloon: 2048}"}, ""},
		{[]string{"DEFAULT", "options: {balloon: 2049}"}, "write at most 2048"},
		{[]string{"GUEST", "disk: {size: 8G, options: {cache: write-back}}"}, "writeback"},
		{[]string{"GUEST", "networks: [{network: lan, options: {firewal: 1}}]"}, "did you mean firewall?"},
		{[]string{"CLUSTER", "config: {flannel_backend: none}"}, "did you mean flannel-backend?"},
		{[]string{"CLUSTER", "config: {disable-traefik: true}"}, "disable: [traefik]"},
		{[]string{"CLUSTER", "config: {disable-traefik: false}"}, "remove this key"},
		{[]string{"CLUSTER", "config: {kubelet-arg+: [a=b], write-kubeconfig-mode: 644}"}, ""},
		{[]string{"CLUSTER", "config: {tls-san: ['{{ x }}']}"}, "placeholder"},
		{[]string{"CLUSTER", "env: {A: '${a}'}"}, "placeholder"},
		{[]string{"GUEST", "cloudInit: {fqdn: '${hostname}.lan'}"}, "placeholder"},
		{[]string{"GUEST", "cloudInit: {runcmd: ['echo ${HOME}']}"}, ""},
		{[]string{"GUEST", writes}, ""},
		{[]string{"GUEST", writes, "CLUSTER", "registries: /srv/registries.yaml"}, "overwritten by k3s.registries"},
		{[]string{"GUEST", writes, "CLUSTER", "env: {A: b}"}, "overwritten by k3s.env"},
		{manifests(object+"sops: {mac: x}\n", ""), "SOPS"},
		{manifests(object+object, ""), "line 5: kind appears twice"},
		{manifests(object+"data:\n  ip: {{ x }}\n", ""), "line 5: {{ }} templates are not rendered"},
		{manifests(object+"data: {rule: '{{ $value }}'}\n", "apiVersion: v1\nkind: List\nitems:\n"), ""},
		{manifests(object+"---\napiVersion: v1\nkind: Secret\n", ""), "line 5: the object has no metadata.name"},
		{manifests(object, object+"data: {a: b}\n"), "configmap/a is also in the manifest a"},
		{manifests(object, "# the same\n"+object), ""},
		{manifests("apiVersion: v1\nkind: Namespace\nmetadata: {name: a, labels: &l {a: b}}\n", ""), "namespace/a cannot be labelled"},
	} {
		warnings := mustParse(t, smallWith(c.lines...)).Warnings
		wantMessage(t, strings.Join(c.lines, " "), warnings.String(), c.want)
	}
}

func TestDiscardTakesABoolean(t *testing.T) {
	for value, want := range map[string]string{"true": "on", "1": "on", "on": "on", "false": "ignore", "off": "ignore", "ignore": "ignore"} {
		s := mustParse(t, smallWith("GUEST", "disk: {size: 8G, options: {discard: "+value+"}}"))
		expect.DeepEqual(t, "discard: "+value, s.Guests["one"].DiskOptions["discard"], want)
		mustBeNone(t, "warnings", s.Warnings)
	}
}

func TestFolderSkipsOnlyNonManifests(t *testing.T) {
	const flux = "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {name: apps}\n"
	for _, c := range []struct{ file, text, want string }{
		{"m/kustomization.yaml", flux, "kustomize.toolkit.fluxcd.io"},
		{"m/values.yaml", "host: {{ .Values.domain }}/x\n", "not manifests: m/values.yaml"},
		{"m/a.yaml", flux + "host: {{ .Values.domain }}/x\n", "helm template"},
		{"m/a.yaml", "a: [\n", "is not YAML"},
	} {
		list := func(folder string) ([]string, error) {
			if folder != "m" {
				return nil, fs.ErrInvalid
			}
			return []string{c.file}, nil
		}
		inlined, _, warnings, faults := InlineFiles("homelab.yaml", []byte("k3s: {manifests: [m]}\n"), fakeFiles(map[string]string{c.file: c.text}), list)
		if got := string(inlined) + slices.Concat(Faults(warnings), faults).String(); !strings.Contains(got, c.want) {
			t.Errorf("want %q, got %q", c.want, got)
		}
	}
}
