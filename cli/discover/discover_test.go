package discover

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/remote"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/storagerule"
)

// record is the recorded output of a real program.
type record struct {
	Argv   []string `json:"argv"`
	Stdout string   `json:"stdout"`
	After  struct {
		Conf string `json:"conf"`
	} `json:"after"`
}

func records(t *testing.T) map[string]record {
	t.Helper()
	files, err := filepath.Glob("../../lab/pve/testdata/transcripts/*.txtar")
	if err != nil {
		t.Fatalf("Glob: %v", err)
	}
	if len(files) == 0 {
		t.Fatal("found no transcripts")
	}

	all := map[string]record{}
	for _, name := range files {
		archive, err := txtar.ParseFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range archive.Files {
			var r record
			if err := json.Unmarshal(f.Data, &r); err == nil {
				all[strings.TrimSuffix(f.Name, ".json")] = r
			}
		}
	}
	return all
}

func TestInspectParsesRecordedProxmoxOutput(t *testing.T) {
	all := records(t)
	said := map[string]string{
		"/cluster/status":     `[{"type":"node","name":"pve1","local":1,"online":1}]`,
		"/nodes/pve1/status":  all["519-pvesh-node-status"].Stdout,
		"/nodes/pve1/network": all["523-pvesh-node-network"].Stdout,
		// The recording is the status of one storage. An entry of the list also has the storage's name.
		"/nodes/pve1/storage": strings.Replace("["+all["522-pvesh-node-storage-status"].Stdout+"]", "{", `{"storage":"local",`, 1),
		"/cluster/resources":  `[{"type":"qemu","vmid":100,"node":"pve1","status":"stopped"},{"type":"qemu","vmid":101,"node":"pve1"}]`,
	}
	for name, r := range all {
		if strings.HasPrefix(name, "013-") && r.After.Conf != "" {
			said["/etc/pve/nodes/pve1/qemu-server/100.conf"] = r.After.Conf
		}
	}

	h, err := Inspect(t.Context(), shellFunc(func(_ context.Context, line string) ([]byte, error) {
		for word := range strings.FieldsSeq(line) {
			if text, ok := said[word]; ok {
				return []byte(text), nil
			}
		}
		return nil, &remote.ExitError{Code: 1}
	}))
	if err != nil {
		t.Fatal(err)
	}

	if want := "pve1"; h.Name != want {
		t.Errorf("name = %q, want %q", h.Name, want)
	}
	if got, want := h.GetPveVersion(), "9.2.11"; got != want {
		t.Errorf("version = %q, want %q", got, want)
	}
	if n := h.GetCpus(); n != 2 {
		t.Errorf("CPUs = %v, want 2", n)
	}
	if n := h.GetMemoryBytes(); n != 25276502016 {
		t.Errorf("memory = %v, want 25276502016", n)
	}
	if got := h.GetPveClusterName(); got != "" {
		t.Errorf("cluster = %q, want none", got)
	}
	if len(h.Warnings) > 0 {
		t.Errorf("warnings = %q, want none", h.Warnings)
	}

	if len(h.Bridges) != 1 || h.Bridges[0].GetName() != "vmbr0" {
		t.Errorf("bridges = %v, want only vmbr0", h.Bridges)
	}
	if len(h.Nets()) > 0 {
		t.Errorf("networks = %v, want none", h.Nets())
	}

	if len(h.Storages) != 1 {
		t.Fatalf("storages = %v, want 1", len(h.Storages))
	}
	if got, want := storagerule.Choose(h.Observation)["images"], "local"; got != want {
		t.Errorf("storage for images = %q, want %q", got, want)
	}
	if n := h.Storages[0].GetFreeBytes(); n != 71640125440 {
		t.Errorf("free bytes = %v, want 71640125440", n)
	}
	if content := h.Storages[0].GetContent(); !slices.Contains(content, "snippets") {
		t.Errorf("content = %q, want snippets in it", content)
	}

	if len(h.Vms) != 1 {
		t.Fatalf("VMs = %v, want 1", len(h.Vms))
	}
	if got := h.Vms[0].GetPower(); got != homelabv1.Power_POWER_STOPPED {
		t.Errorf("power = %v, want %v", got, homelabv1.Power_POWER_STOPPED)
	}
	if n := h.Vms[0].GetCpus(); n < 1 {
		t.Errorf("CPUs of the VM = %d, want at least 1", n)
	}
	if n := h.Vms[0].GetMemoryBytes(); n < 1<<20 {
		t.Errorf("memory of the VM = %d, want at least 1 MiB", n)
	}
}

// Every configuration that a real qm wrote has CPUs and memory. One has an impossible number of cores, which must not go into a Spec.
func TestRecordedVMConfigsAreParsed(t *testing.T) {
	seen := 0
	for name, r := range records(t) {
		if r.After.Conf == "" || !strings.Contains(r.After.Conf, "smbios1") {
			continue
		}
		seen++
		g := describeVM(resource{VMID: 100}, parse.VM([]byte(r.After.Conf)), nil)
		if g.GetCpus() < 1 && !strings.Contains(r.After.Conf, "cores: 9999\n") {
			t.Errorf("%s: CPUs = %d, want at least 1", name, g.GetCpus())
		}
		if g.GetMemoryBytes() < 16<<20 {
			t.Errorf("%s: memory = %d, want at least 16 MiB", name, g.GetMemoryBytes())
		}
	}
	if seen < 20 {
		t.Errorf("only %d were there to be read", seen)
	}
}

func TestVMHasItsCurrentSizeAndTheHardwareOfItsNextStart(t *testing.T) {
	c := parse.VM([]byte("#a note%0Ahl1%3Ahome%3Ak3s-1%3A2%3Aabc\ncores: 9\ncores: 2\nsockets: 2\nargs: -name\tcafé\x1b\u2028x\n" +
		"net10: e1000=BC:24:11:00:00:0a,bridge=vmbr1\nipconfig10: ip=192.0.2.8/24\nnet2: virtio=BC:24:11:00:00:02,bridge=vmbr0\n\n[PENDING]\nmemory: 1024\n[snap]\nvcpus: 1\n"))
	got := describeVM(resource{VMID: 7, Name: "there"}, c, map[string]netip.Addr{"BC:24:11:00:00:02": netip.MustParseAddr("192.0.2.7")})

	if want := "there"; got.GetName() != want {
		t.Errorf("name = %q, want %q", got.GetName(), want)
	}
	if want := "hl1:home:k3s-1:2:abc"; got.GetMark() != want {
		t.Errorf("mark = %q, want %q", got.GetMark(), want)
	}
	if diff := cmp.Diff([]string{"192.0.2.7", "192.0.2.8"}, got.GetAddresses()); diff != "" {
		t.Errorf("addresses (-want +got):\n%s", diff)
	}

	if n := got.GetCpus(); n != 4 {
		t.Errorf("CPUs = %v, want 4", n)
	}
	if want := int64(512 << 20); got.GetMemoryBytes() != want {
		t.Errorf("current memory = %v, want %v", got.GetMemoryBytes(), want)
	}
	if want := int64(1 << 30); got.GetHardware().GetMemoryBytes() != want {
		t.Errorf("memory at the next start = %v, want %v", got.GetHardware().GetMemoryBytes(), want)
	}
	if want := "-name café? x"; got.GetHardware().GetOptions()["args"] != want {
		t.Errorf("args = %q, want %q", got.GetHardware().GetOptions()["args"], want)
	}
}

func TestSanitizedTextIsOneShortLine(t *testing.T) {
	for in, want := range map[string]string{
		"k3s-1": "k3s-1", "a\nb\r\x1b[2J\u2028\u0085é\xff": "a?b??[2J????",
		strings.Repeat("x", 81): strings.Repeat("x", 80) + "...",
	} {
		if got := Sanitize(in); got != want {
			t.Errorf("%q is %q, want %q", in, got, want)
		}
	}
}

// shellFunc implements Shell with a function.
type shellFunc func(ctx context.Context, line string) ([]byte, error)

func (f shellFunc) Run(ctx context.Context, _ io.Reader, argv ...string) ([]byte, error) {
	return f(ctx, strings.Join(argv, " "))
}

// Inspect waits for a hanging program until commandTimeout, and no longer.
func TestInspectTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := Inspect(t.Context(), shellFunc(func(ctx context.Context, _ string) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Inspect = %v, want a timeout", err)
		}
		if got := time.Since(began); got != commandTimeout {
			t.Errorf("duration = %v, want %v", got, commandTimeout)
		}
	})
}

func TestInspectSanitizesStderr(t *testing.T) {
	_, err := Inspect(t.Context(), shellFunc(func(context.Context, string) ([]byte, error) {
		return nil, &remote.ExitError{Program: "pvesh get", Code: 5, Stderr: "\x1b]0;owned\a\nsecond"}
	}))
	if want := "pvesh get /cluster/status --output-format json: exit 5\n  ?]0;owned?\n  second"; err == nil || err.Error() != want {
		t.Errorf("Inspect = %v, want %q", err, want)
	}
}

// guestAPI returns a function that serves TLS on one end of a connection.
func guestAPI(organization string) func(net.Conn) {
	_, key, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "k3s", Organization: []string{organization}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		panic(err)
	}
	return func(c net.Conn) {
		_ = tls.Server(c, &tls.Config{
			ClientAuth: tls.RequestClientCert, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		}).Handshake()
		_, _ = io.Copy(io.Discard, c)
	}
}

// recordingConn records the bytes that the server receives.
type recordingConn struct {
	net.Conn
	received *bytes.Buffer
}

func (h recordingConn) Read(p []byte) (int, error) {
	n, err := h.Conn.Read(p)
	h.received.Write(p[:n])
	return n, err
}

// The probe finds out that something answers in a guest, and sends nothing but the TLS hello.
func TestAPIProbeSendsOnlyATLSHello(t *testing.T) {
	at := func(s string) netip.Addr { return netip.MustParseAddr(s) }
	unresponsive := func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }
	synctest.Test(t, func(t *testing.T) {
		servers := map[string]func(net.Conn){
			"192.0.2.1:6443": guestAPI("k3s"), "192.0.2.2:6443": guestAPI("someone"), "192.0.2.3:6443": unresponsive,
			"192.0.2.4:6443": func(c net.Conn) { _, _ = io.WriteString(c, "SSH-2.0-x\r\n"); _ = c.Close() },
		}
		said := map[string]*bytes.Buffer{}
		var mu sync.Mutex
		dial := func(_ context.Context, _, address string) (net.Conn, error) {
			serve := servers[address]
			if serve == nil {
				return nil, errors.New("connection refused")
			}
			ours, theirs := net.Pipe()
			mu.Lock()
			defer mu.Unlock()
			all := new(bytes.Buffer)
			said[address] = all
			go func() {
				defer func() { _ = theirs.Close() }()
				serve(recordingConn{theirs, all})
			}()
			return ours, nil
		}

		began := time.Now()
		got := probeAddresses(t.Context(), dial, []netip.Addr{at("192.0.2.3"), at("192.0.2.1"), at("192.0.2.9"), at("192.0.2.2"), at("192.0.2.4"), at("192.0.2.1")})
		want := []Answer{{Address: at("192.0.2.3")}, {Address: at("192.0.2.1"), K3s: true}, {Address: at("192.0.2.2")}, {Address: at("192.0.2.4")}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("listening = %+v, want %+v", got, want)
		}
		if took := time.Since(began); took > answerTimeout {
			t.Errorf("took %s, want at most %s", took, answerTimeout)
		}

		synctest.Wait()
		for address, all := range said {
			for data := all.Bytes(); len(data) > 0; {
				const alert, handshake, hello, change = 21, 22, 1, 20
				kind := data[0]
				size := 5 + int(data[3])<<8 + int(data[4])
				clear := kind == handshake && data[5] == hello || kind == alert || kind == change
				// After the key exchange, an alert is a data record of 19 bytes.
				if !clear && size != 5+19 {
					t.Errorf("%s was sent a record of kind %d and %d bytes", address, kind, size)
				}
				data = data[size:]
			}
		}
	})
}

func TestOpenVSwitchAndVNetsAreBridges(t *testing.T) {
	out := outputs{
		network: []byte(`[{"iface":"vmbr0","type":"OVSBridge"},{"iface":"mgmt","type":"OVSIntPort","ovs_bridge":"vmbr0","ovs_tag":50}]`),
		vnets:   []byte(`[{"iface":"vmbr0","type":"OVSBridge"},{"iface":"nat","type":"vnet","active":"1"}]`),
		addresses: []byte(`[{"ifname":"vmbr0"},{"ifname":"mgmt","addr_info":[{"local":"192.0.2.5","prefixlen":24}]},` +
			`{"ifname":"nat","addr_info":[{"local":"198.51.100.1","prefixlen":24}]}]`),
	}
	h := Host{Observation: &homelabv1.Observation{}}
	want := []Net{
		{Bridge: "nat", Subnet: netip.MustParsePrefix("198.51.100.0/24")},
		{Bridge: "vmbr0", VLAN: 50, Subnet: netip.MustParsePrefix("192.0.2.0/24")},
	}

	if err := out.parseNetworks(&h); err != nil {
		t.Fatalf("networks: %v", err)
	}
	if !reflect.DeepEqual(h.Nets(), want) {
		t.Errorf("Nets = %+v, want %+v", h.Nets(), want)
	}
}

func TestNetworksFromConfigAloneSkipInactiveBridgesAndNameDHCP(t *testing.T) {
	out := outputs{vnets: []byte(`[]`), network: []byte(`[{"iface":"vmbr0","type":"bridge","active":1,"method":"dhcp"},{"iface":"vmbr1","type":"bridge","cidr":"192.0.2.5/24"}]`)}
	h := Host{Observation: &homelabv1.Observation{}}
	want := []string{"bridge vmbr0 gets its address by DHCP, which only --from-hosts can read", "bridge vmbr1 is configured, but not active"}

	if err := out.parseNetworks(&h); err != nil {
		t.Fatalf("networks: %v", err)
	}
	if len(h.Bridges) != 1 || h.Bridges[0].GetName() != "vmbr0" {
		t.Errorf("bridges = %v, want only vmbr0", h.Bridges)
	}
	if diff := cmp.Diff(want, h.Warnings); diff != "" {
		t.Errorf("warnings (-want +got):\n%s", diff)
	}
}
