package setup

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/fromapi"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

const tokenSecret = "5f2c9d1e-7a40-4b6e-9c33-0d8e1f2a3b4c"

// apiRig is an initRig with a token for a cluster of three hosts. api are the flags that reach the API of pve1, and login
// those that reach its sshd.
type apiRig struct {
	*initRig
	hosts         []*labHost
	lab, identity string
	api, login    []string
	listener      net.Listener
}

func newAPIRig(t *testing.T, role string) *apiRig {
	v := &apiRig{}
	v.initRig, v.hosts, v.lab, v.identity = newInitRigWithHosts(t)
	v.must(v.hosts[0].pve.AddToken("homelab@pve!look", tokenSecret, role))
	t.Setenv(fromapi.TokenVariable, "homelab@pve!look="+tokenSecret)
	text, err := pve.NewCertificate("pve1", "127.0.0.1", time.Now().Add(time.Hour))
	v.must(err)
	cert, err := tls.X509KeyPair(text, text)
	v.must(err)
	v.listener, err = tls.Listen("tcp", loopbacktest.Address(t), &tls.Config{Certificates: []tls.Certificate{cert}})
	v.must(err)
	t.Cleanup(func() { _ = v.listener.Close() })
	go func() {
		for conn, err := v.listener.Accept(); err == nil; conn, err = v.listener.Accept() {
			go pve.ServeAPI(filepath.Join(v.lab, "hosts", "pve1"), conn)
		}
	}()
	config := filepath.Join(t.TempDir(), "ssh_config")
	v.must(os.WriteFile(config, fmt.Appendf(nil, "Port %d\nUserKnownHostsFile /dev/null\n", netip.MustParseAddrPort(v.hosts[0].ssh.Address()).Port()), 0o600))
	v.api = []string{"init", "--from-api", "https://" + v.listener.Addr().String(), "--ssh-config", config, "--api-fingerprint", fmt.Sprintf("%x", sha256.Sum256(cert.Certificate[0]))}
	v.login = []string{"--identity", v.identity, "--host-key", ssh.FingerprintSHA256(v.hosts[0].ssh.HostKey())}
	return v
}

func (v *apiRig) must(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

// init runs init --from-api, and returns the Spec if it wrote one.
func (v *apiRig) init(code int, says string, more ...string) (clitest.Result, string) {
	v.Helper()
	v.must(os.RemoveAll("homelab.yaml"))
	got := v.run("", slices.Concat(v.api, more)...)
	clitest.Wants(v.T, got, code)
	if n := strings.Count(got.Out+got.Err, says); n != 1 {
		v.Errorf("got %q %d times, want once: %+v", says, n, got)
	}

	files := v.files()
	if strings.Contains(fmt.Sprint(got, files), tokenSecret) {
		v.Errorf("the token was printed or stored: %+v", got)
	}
	return got, files["homelab.yaml"]
}

func (v *apiRig) setRole(path, role string) {
	v.Helper()
	var said strings.Builder
	if v.hosts[0].pve.Run(v.Context(), []string{"pvesh", "set", "/access/acl", "--path", path, "--users", "homelab@pve", "--roles", role}, nil, &said, &said) != 0 {
		v.Fatalf("set the role %s on %s: %s", role, path, &said)
	}
}

func TestInitWritesTheSameSpecOverAPIAndSSH(t *testing.T) {
	v := newAPIRig(t, "PVEAuditor")
	v.must(os.WriteFile(v.hosts[2].pve.Path("etc/pve/nodes/pve3/lxc/116.conf"), []byte("hostname: pihole\n"), 0o600))
	v.must(node.Refresh(v.hosts[0].pve.Pmxcfs()))
	before := labFiles(t, v.lab)

	got, want := v.init(0, "hlctl hosts add root@192.0.2.11 root@192.0.2.12 root@192.0.2.13\n")
	clitest.Contains(t, got.Out, "VM 201   k3s-1                    stopped, 2 CPUs, 4 GiB", "meets all requirements", "would install", "on pve1: also the service hl-controller")
	clitest.Contains(t, want, "protect: [116, 9000]")
	if len(v.hosts[0].ran) > 0 {
		t.Errorf("ran %q over SSH, want nothing", v.hosts[0].ran)
	}
	if diff := cmp.Diff(before, labFiles(t, v.lab)); diff != "" {
		t.Errorf("files of the hosts (-want +got):\n%s", diff)
	}

	v.run("", append(initFrom(v.identity, v.hosts...), "--out", "root.yaml")...)
	if root := v.files()["root.yaml"]; root != want {
		t.Errorf("--from-hosts writes:\n%s\n--from-api:\n%s", root, want)
	}

	closed := filepath.Join(v.lab, "hosts", "pve2", pve.APIClosedFile)
	v.must(os.WriteFile(closed, nil, 0o600))
	v.init(3, "skipped pve2: the host's API port is closed")
	if _, text := v.init(0, "the host's API port is closed", v.login...); text != want {
		t.Errorf("with the port of another node closed:\n%s", text)
	}

	v.must(v.listener.Close())
	v.init(1, "neither the API nor SSH works")
	if _, text := v.init(0, "does not respond (connection refused)", v.login...); text != want {
		t.Errorf("with the port closed:\n%s", text)
	}
}

func TestFactsHiddenFromATokenAreUnknown(t *testing.T) {
	v := newAPIRig(t, "")
	v.init(1, "pveum acl modify / --users homelab@pve --tokens 'homelab@pve!look' --roles PVEAuditor")
	if made := slices.Collect(maps.Keys(v.files())); !slices.Equal(made, []string{"conf/known_certificates"}) {
		t.Errorf("without rights, it created %q", made)
	}

	v.setRole("/", "PVESysAdmin")
	v.init(1, "--controller NAME@IP")
	got, text := v.init(3, "cannot see all VMs (VM.Audit), storages (Datastore.Audit), bridges (SDN.Audit)", "--controller", "pve1@192.0.2.11")
	parsed, faults := spec.Parse("homelab.yaml", []byte(text))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %v\n%s", faults, text)
	}
	if !parsed.Open.AllHosts {
		t.Errorf("want a Spec with all hosts, got:\n%s", text)
	}
	clitest.Lacks(t, text, "the host has no")
	clitest.Lacks(t, got.Out, "0 VMs", "    needs ")

	v.setRole("/", "PVEAuditor")
	v.setRole("/vms/201", "NoAccess")
	got, text = v.init(3, "cannot see all VMs (VM.Audit)\n", "-o", "json")
	clitest.Contains(t, text, "more VMs and addresses may be in use")
	clitest.Contains(t, got.Out, `"guests": null`)
}

func TestSpecSkipsAnOfflineNode(t *testing.T) {
	v := newAPIRig(t, "PVEAuditor")
	v.must(node.SetMembers(v.hosts[0].pve.Pmxcfs(), map[string]bool{"pve1": true, "pve2": false, "pve3": true}, true))
	got, text := v.init(3, "skipped pve2: the host is offline", "-o", "json")
	var doc fleetSetupDoc
	v.must(json.Unmarshal([]byte(got.Out), &doc))

	if len(doc.Hosts) != 2 {
		t.Errorf("hosts = %v, want 2", len(doc.Hosts))
	}
	if want := []skippedDoc{{"pve2", "the host is offline"}}; !slices.Equal(doc.Skipped, want) {
		t.Errorf("skipped = %v, want %v", doc.Skipped, want)
	}
	clitest.Contains(t, text, "# pve2 is in the same Proxmox cluster")
}

func TestTokenComesFromAFileOrAVariableAndNeverFromAnArgument(t *testing.T) {
	v := newAPIRig(t, "PVEAuditor")
	t.Setenv(fromapi.TokenVariable, "")
	v.init(1, "pveum user token add homelab@pve look --privsep 0")
	v.init(1, "takes the name of a file", "--token-file", "homelab@pve!look="+tokenSecret)
	v.init(1, "no such file", "--token-file", tokenSecret)
	t.Setenv(fromapi.TokenVariable, tokenSecret)
	v.init(1, "HOMELAB_PVE_TOKEN: the token must have the form")
	t.Setenv(fromapi.TokenVariable, "homelab@pve!other="+tokenSecret)
	v.init(1, "is wrong, expired or deleted")
	file := filepath.Join(t.TempDir(), "token")
	v.must(os.WriteFile(file, []byte("\ufeffhomelab@pve!look="+tokenSecret+"\r\n"), 0o600))
	v.init(0, "as homelab@pve!look", "--token-file", file)
	v.init(1, "not both", "--from-hosts", "root@127.0.0.1")
}

func TestInitSaysWhatAHostLacks(t *testing.T) {
	h := &discover.Host{Machine: "aarch64", NoKVM: true, NoQuorum: true, Observation: &homelabv1.Observation{
		PveVersion: "8.3.5", Storages: []*homelabv1.Storage{{Name: "local", Type: "dir", Active: fact.Yes(""), Content: []string{"iso"}}},
	}}
	got := missingRequirements(&firstspec.Host{Host: h})
	for i, want := range []string{"8.4 or later", "amd64", "virtualization", "quorum", "bridge", "VM disks"} {
		if i >= len(got) || !strings.Contains(got[i], want) {
			t.Fatalf("lacks = %q, want %q at index %d", got, want, i)
		}
	}
}

func TestNodesGetTheirAddressInTheNetworkInWhichTheClusterWasReached(t *testing.T) {
	at := netip.MustParseAddr
	h := &discover.Host{ClusterAddress: at("10.0.0.2"), Addresses: []netip.Addr{at("10.0.0.2"), at("192.0.2.12")}, Observation: &homelabv1.Observation{
		NodeName: "pve2", Bridges: []*homelabv1.Bridge{{Networks: []*homelabv1.HostNetwork{{Address: "192.0.2.12/24"}}}},
	}}
	for reached, want := range map[string]string{"192.0.2.11": "root@192.0.2.12", "127.0.0.1": "root@10.0.0.2"} {
		if got := foundIn(&fromapi.Result{Cluster: &discover.Cluster{Hosts: []*discover.Host{h}}, IP: at(reached)}).Hosts[0].Target; got != want {
			t.Errorf("reached at %s: %s, want %s", reached, got, want)
		}
	}
}
