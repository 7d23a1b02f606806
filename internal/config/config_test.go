package config_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/config"
)

type settings struct {
	config.Daemon `yaml:",inline"`

	Fleet string `yaml:"fleetKey"`
	Etcd  struct {
		CA string `yaml:"ca"`
	} `yaml:"etcd"`
}

const validConfig = `name: pve1
advertise: 127.9.1.1
seeds: ["127.9.1.201:7946"]
ca: ca.pem
cert: /etc/homelab/agent.pem
key: ../agent.key
gossipKeys: gossip.keys
state: state
`

func parse(text string) (settings, error) {
	s := settings{Port: 8400, GossipPort: 7946}
	f := config.Parse("/lab/pve1/agent.yaml", []byte(text), &s)
	s.Check(f)
	f.Require("etcd.ca", s.Etcd.CA)
	return s, f.Err()
}

func TestParseKeepsDefaultsAndResolvesRelativePaths(t *testing.T) {
	got, err := parse(validConfig + "etcd: {ca: x}\n")
	if err != nil {
		t.Fatal(err)
	}

	want := config.Daemon{
		Name: "pve1", Advertise: "127.9.1.1", Port: 8400, GossipPort: 7946, Seeds: []string{"127.9.1.201:7946"},
		CA: "/lab/pve1/ca.pem", Cert: "/etc/homelab/agent.pem", Key: "/lab/agent.key",
		GossipKeys: "/lab/pve1/gossip.keys", State: "/lab/pve1/state",
	}
	if diff := cmp.Diff(want, got.Daemon); diff != "" {
		t.Errorf("settings (-want +got):\n%s", diff)
	}
}

func TestFaultsAreReportedTogetherWithLines(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{"all at once", "name: pve1\nadvertise: pve1.lan\nport: 99999\nseeds:\n- pve2\nca:\nsead: x\ngossipPort: many\netcd:\n  ca: ''\n", []string{
			"agent.yaml:7: unknown key sead",
			"agent.yaml:8: cannot unmarshal !!str `many` into int",
			"agent.yaml:6: ca is empty",
			"agent.yaml: cert is missing",
			"agent.yaml: key is missing",
			"agent.yaml: gossipKeys is missing",
			"agent.yaml: state is missing",
			`agent.yaml:2: advertise: "pve1.lan" is not the IP address of this machine`,
			"agent.yaml:3: port: 99999 is not a port",
			`agent.yaml:4: seeds: "pve2" is not IP:PORT`,
			"agent.yaml:10: etcd.ca is empty",
		}},
		{"a key in a part", validConfig + "etcd: {}\n", []string{"agent.yaml:9: etcd.ca is missing"}},
		{"any address", strings.Replace(validConfig, "127.9.1.1", "0.0.0.0", 1) + "etcd: {ca: x}\n", []string{`agent.yaml:2: advertise: "0.0.0.0" is not the IP address of this machine`}},
		{"no mapping", "- a\n", []string{"agent.yaml:1: cannot unmarshal !!seq into config_test.settings", "agent.yaml: name is missing"}},
		{"metrics for everybody", validConfig + "etcd: {ca: x}\nmetrics:\n  listen: 127.0.0.1:8410\n", []string{"agent.yaml:11: metrics.listen: everybody in the network could read the metrics; add tokenFile"}},
		{"metrics nowhere", validConfig + "etcd: {ca: x}\nmetrics:\n  tokenFile: x\n", []string{"agent.yaml:10: metrics.listen is missing"}},
		{"metrics at a name", validConfig + "etcd: {ca: x}\nmetrics: {listen: pve1:8410, tokenFile: x}\n", []string{`agent.yaml:10: metrics.listen: "pve1:8410" is not IP:PORT`}},
		{"two documents", validConfig + "etcd: {ca: x}\n---\nname: x\n", []string{"agent.yaml: the file has a second YAML document"}},
		{"a tab", validConfig + "etcd:\n\tca: x\n", []string{"agent.yaml:10: a tab in the indentation: use spaces"}},
		{"no YAML", validConfig + "etcd: {ca: x\n", []string{"a { is not closed, or a comma is missing: write {a: 1, b: 2}\n"}},
		{"nothing", "", []string{"agent.yaml: the file has no settings yet"}},
		{"comments", "# as packaged\n#name: pve1\n", []string{"agent.yaml: the file has no settings yet"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := parse(c.text)
			if err == nil {
				t.Fatal("no fault")
			}

			for _, want := range c.want {
				if !strings.Contains(err.Error()+"\n", want) {
					t.Errorf("%q is not in\n%v", want, err)
				}
			}
		})
	}
}

func TestReadMissingFile(t *testing.T) {
	dir := t.TempDir()
	if _, err := config.Read(filepath.Join(dir, "none.yaml"), &settings{}); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "--config FILE") {
		t.Errorf("Read = %v, want ErrNotExist with a hint at --config", err)
	}

	file := filepath.Join(dir, "agent.yaml")
	if err := os.WriteFile(file, []byte(validConfig+"etcd: {ca: x}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := settings{Port: 1, GossipPort: 1}
	f, err := config.Read(file, &s)
	if err != nil {
		t.Fatal(err)
	}

	s.Check(f)
	if err := f.Err(); err != nil {
		t.Fatalf("Check: %v", err)
	}
	if want := filepath.Join(dir, "ca.pem"); s.CA != want {
		t.Errorf("CA = %s, want %s", s.CA, want)
	}
}
