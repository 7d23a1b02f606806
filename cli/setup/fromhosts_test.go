package setup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/spec"
)

// recordedHost is a host that answers commands with recorded output.
type recordedHost map[string][]byte

func (r recordedHost) Run(_ context.Context, _ io.Reader, argv ...string) ([]byte, error) {
	if out, ok := r[strings.Join(argv, " ")]; ok {
		return out, nil
	}
	return nil, &remote.ExitError{Program: argv[0], Code: 127, Stderr: argv[0] + ": not found\n"}
}

func (recordedHost) Close() error     { return nil }
func (r recordedHost) IP() netip.Addr { a, _ := netip.ParseAddr(string(r["at"])); return a }

// scene is an archive with a .env file, the output of hosts (TARGET: COMMAND), and homelab.yaml.
type scene struct {
	env   []byte
	from  fromHosts
	hosts map[string]recordedHost
	asked []netip.Addr
}

func readScene(archive *txtar.Archive) *scene {
	s := &scene{hosts: map[string]recordedHost{}}
	for _, f := range archive.Files {
		target, command, ok := strings.Cut(f.Name, ": ")
		switch {
		case f.Name == ".env":
			s.env = f.Data
		case ok && target != "":
			if s.hosts[target] == nil {
				_, at, _ := strings.Cut(target, "@")
				s.hosts[target] = recordedHost{"at": []byte(at)}
				s.from.targets = append(s.from.targets, target)
			}
			s.hosts[target][command] = f.Data
		}
	}

	s.from.dial = func(_ context.Context, target remote.Target, _ remote.Options) (rootShell, error) {
		return s.hosts[strings.TrimPrefix(target.User+"@"+target.Address, "@")], nil
	}
	s.from.probeAPIPort = func(_ context.Context, all []netip.Addr) (answers []discover.Answer) {
		s.asked = all
		for _, a := range all {
			if a == netip.MustParseAddr("192.168.4.210") && len(answers) == 0 {
				answers = append(answers, discover.Answer{Address: a, K3s: true})
			}
		}
		return answers
	}
	return s
}

func (s *scene) text(t testing.TB) []byte {
	t.Helper()
	d := &firstspec.Dotenv{}
	if s.env != nil {
		d = firstspec.ParseDotenv(s.env)
	}

	f, err := s.from.inspectHosts(t.Context(), d, func(string) {})
	if err != nil {
		return nil
	}
	return firstspec.Make("home", d, f)
}

// uncommentSection returns the Spec after uncommenting a section, and the comments that follow a key.
func uncommentSection(text []byte, sections ...string) []byte {
	var b bytes.Buffer
	in := false
	for line := range strings.Lines(string(text)) {
		bare, off := strings.CutPrefix(line, "# ")
		if key, _, _ := strings.Cut(strings.TrimSpace(bare), " "); slices.Contains(sections, key) {
			in = true
		} else if !off {
			in = false
		}
		if in && off {
			line = bare
		}
		b.WriteString(line)
	}
	return b.Bytes()
}

// Each file of testdata/hosts has the output of hosts, and the Spec that is generated from it.
func TestSpecFromHostsMatchesTheGoldens(t *testing.T) {
	checkSpecGoldens(t, "testdata/hosts/*.txtar", func(a *txtar.Archive) []byte { return readScene(a).text(t) })
}

// hlctl connects to a guest's reported address only if the address is private, or in a network of the hosts.
func TestAPIProbeIsLimitedToNearbyAddresses(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/hosts/fresh.txtar")
	if err != nil {
		t.Fatal(err)
	}
	s := readScene(archive)
	far := s.hosts["root@192.168.4.11"]
	far["pvesh get /cluster/resources --type vm --output-format json"] = []byte(`[
		{"vmid":100,"type":"qemu","node":"pve1"},{"vmid":101,"type":"qemu","node":"pve1"},{"vmid":102,"type":"lxc","node":"pve1"}]`)
	far["cat /etc/pve/nodes/pve1/qemu-server/100.conf"] = []byte("net0: virtio=BC:24:11:00:00:01,bridge=vmbr0\nipconfig0: ip=203.0.113.7/24\nnet1: x\nipconfig1: ip=127.0.0.1/8\n")
	far["cat /etc/pve/nodes/pve1/qemu-server/101.conf"] = []byte("net0: virtio=BC:24:11:00:00:02,bridge=vmbr0\nnet1: virtio=BC:24:11:00:00:03\nipconfig1: ip=10.9.9.9/8\n")
	far["cat /etc/pve/nodes/pve1/lxc/102.conf"] = []byte("net0: name=eth0,ip=192.168.4.53/24\n")
	far["ip -j neigh"] = []byte(`[{"dst":"192.168.4.80","lladdr":"bc:24:11:00:00:02","state":["STALE"]},{"dst":"fe80::1","lladdr":"bc:24:11:00:00:03"}]`)
	s.env = []byte("K3S_EXISTING_NODE_IP=198.51.100.7\n")
	s.text(t)
	if got, want := fmt.Sprint(s.asked), "[198.51.100.7 192.168.4.80 10.9.9.9 192.168.4.53]"; got != want {
		t.Errorf("asked %s, want %s", got, want)
	}
}

// For any output of a host, the generated Spec is valid, has only that host and no guest, and contains only printable text.
func FuzzFromHosts(f *testing.F) {
	files, err := filepath.Glob("testdata/hosts/*.txtar")
	if err != nil {
		f.Fatalf("Glob: %v", err)
	}
	if len(files) == 0 {
		f.Fatal("found no golden files")
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		s := readScene(txtar.Parse(data))
		if len(s.from.targets) == 0 || s.from.checkFlags() != nil {
			return
		}
		d := firstspec.ParseDotenv(s.env)
		found, err := s.from.inspectHosts(t.Context(), d, func(string) {})
		if err != nil {
			if i := strings.IndexFunc(err.Error(), func(r rune) bool { return r != '\n' && (r < ' ' || r == 0x7f) }); i >= 0 {
				t.Fatalf("error = %q, want no control character in it", err)
			}
			return
		}

		text := firstspec.Make("home", d, found)
		got, faults := spec.Parse("homelab.yaml", text)
		if len(faults) > 0 {
			t.Fatalf("want a valid Spec, got %v\n%s", faults, text)
		}

		nodes, _ := d.Hosts()
		want := map[string]bool{}
		for _, h := range found.Hosts {
			want[h.Name] = true
		}
		for _, n := range nodes {
			want[n.Name] = true
		}
		foreign := slices.ContainsFunc(got.GuestNames(), func(name string) bool {
			entry, _, _ := spec.SplitNumberedName(name)
			return entry != "server" && entry != "worker"
		})

		switch {
		case foreign:
			t.Fatalf("want only servers and workers in:\n%s", text)
		case got.K3s != nil && got.K3s.Existing != nil:
			t.Fatalf("want no k3s.existing in:\n%s", text)
		case got.Heal != spec.HealOff:
			t.Fatalf("want healing off in:\n%s", text)
		case len(got.Hosts) > 0 && len(got.Hosts) != len(want):
			t.Fatalf("want no host or all %d in:\n%s", len(want), text)
		}

		var taken struct {
			Guests map[string]struct{ Host string }
			Hosts  map[string]any
			K3s    map[string]any
		}
		if err := yaml.Unmarshal(uncommentSection(text, "hosts:", "guests:", "k3s:", "worker:"), &taken); err != nil {
			t.Fatalf("taken in: %v\n%s", err, text)
		}

		there := 2 + len(nodes) // the two counts, or the guests of the earlier Python tool
		switch {
		case len(taken.Hosts) != len(want):
			t.Fatalf("uncommented hosts = %d, want %d:\n%s", len(taken.Hosts), len(want), text)
		case len(taken.Guests) > there:
			t.Fatalf("uncommented guests = %d, want at most %d:\n%s", len(taken.Guests), there, text)
		case len(taken.K3s) > 3:
			t.Fatalf("uncommented keys of k3s = %d, want at most 3:\n%s", len(taken.K3s), text)
		}
		for name, g := range taken.Guests {
			if !want[g.Host] && name != "server" && name != "worker" {
				t.Fatalf("guest %s is on %q:\n%s", name, g.Host, text)
			}
		}

		for i, r := range string(text) {
			if !unicode.IsPrint(r) && r != '\n' {
				t.Fatalf("got %q at %d, want a printable character:\n%s", r, i, text)
			}
		}
	})
}
