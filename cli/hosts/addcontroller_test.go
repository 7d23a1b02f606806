package hosts

import (
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/test/expect"
)

// newFirstControllerRig returns a fleet that init has created, whose controller is not set up yet. The controller answers as soon as
// the host starts its service.
func newFirstControllerRig(t *testing.T) (*addRig, *onhosttest.Host) {
	a, h := newAddRigWithHost(t)
	// The context's address is the real one; until the service runs nobody answers there.
	at := a.Address
	unreachable := loopbacktest.Address(t)
	a.initFleet()
	// The folder's controller would listen on 8401, but a test cannot use a fixed port.
	a.Configure(unreachable, "127.0.0.1:8401")
	h.Before = func(argv []string) {
		if strings.Join(argv, " ") == "systemctl enable --now "+onhost.ControllerService {
			a.Configure(at, "127.0.0.1:8401")
		}
	}
	return a, h
}

func TestFirstHostGetsTheControllerToo(t *testing.T) {
	a, h := newFirstControllerRig(t)
	folder := filepath.Join(a.Dir, "controller-c1")
	saved := t.TempDir()
	expect.NoError(t, "CopyFS", os.CopyFS(saved, os.DirFS(folder)))
	hasFolder := func() bool {
		_, err := os.Stat(folder)
		return err == nil
	}

	clitest.Succeeds(t, a.add(h), "pve1  controller   0.0 s  c1, listening on 127.0.0.1:8401", "pve1 is online.")
	expect.Equal(t, "the folder exists after the installation", hasFolder(), false)

	for _, name := range controllerFiles {
		file := "/var/lib/hl-controller/" + name
		local := clitest.ReadFile(t, filepath.Join(saved, name))
		if h.Files[file] != local {
			t.Errorf("%s = %q, want %q", file, h.Files[file], local)
		}
		if h.Modes[file] != "0600" {
			t.Errorf("mode of %s = %s, want 0600", file, h.Modes[file])
		}
	}
	clitest.Contains(t, h.Files[onhost.ControllerConfig], "name: c1\n")
	if want := "0644"; h.Modes[onhost.ControllerConfig] != want {
		t.Errorf("mode of the configuration = %q, want %q", h.Modes[onhost.ControllerConfig], want)
	}
	if !h.Units[onhost.ControllerService].Enabled {
		t.Error("the controller's service is disabled, want it enabled")
	}

	before := maps.Clone(h.Files)
	h.TakeMutatingCalls()
	clitest.Succeeds(t, a.add(h), "nothing to do")
	wantUnchanged(t, h, before)

	// A folder that was left behind is deleted only if the host has its key.
	expect.NoError(t, "CopyFS", os.CopyFS(folder, os.DirFS(saved)))
	for _, key := range []string{"another", before[onhost.ControllerState+"/"+onhost.IssuingKey]} {
		a.Write("controller-c1/"+onhost.IssuingKey, key)
		clitest.Succeeds(t, a.add(h))
		expect.Equal(t, "the folder exists", hasFolder(), key == "another")
	}
}

func TestFirstControllerSetupResumesAndKeepsItsFiles(t *testing.T) {
	for _, at := range []string{"put /var/lib/hl-controller/issuing-ca.key", "put /etc/homelab/controller.yaml", "systemctl enable --now hl-controller"} {
		t.Run(filepath.Base(at), func(t *testing.T) {
			a, h := newFirstControllerRig(t)
			h.DisconnectAt = at
			clitest.Fails(t, a.add(h))
			h.Lock()
			h.DisconnectAt = ""
			// A controller that ran already has renewed its certificate.
			const cert = "/var/lib/hl-controller/controller.crt"
			if h.Files[cert] != "" {
				h.Files[cert] = "renewed"
			}
			renewed := h.Files[cert]
			h.Unlock()
			clitest.Succeeds(t, a.add(h), "pve1 is online.")
			if renewed != "" && h.Files[cert] != "renewed" {
				t.Error("its certificate was put over the one that it has")
			}
		})
	}
}

func TestAddDoesNotOverwriteAControllerOfAnotherFleet(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"its key":           {"/var/lib/hl-controller/fleet.key": "another"},
		"its configuration": {onhost.ControllerConfig: "name: other\n"},
	} {
		t.Run(name, func(t *testing.T) {
			a, h := newFirstControllerRig(t)
			maps.Copy(h.Files, files)
			got := a.add(h)
			clitest.Fails(t, got)
			if !strings.Contains(got.Err, "another controller") && !strings.Contains(got.Err, "belongs to controller other") {
				t.Errorf("stderr = %q, want it to mention the other controller", got.Err)
			}

			for file, text := range files {
				if h.Files[file] != text {
					t.Errorf("%s = %q, want %q", file, h.Files[file], text)
				}
			}
			if slices.ContainsFunc(h.TakeMutatingCalls(), func(c string) bool { return strings.Contains(c, "hl-controller.service") }) {
				t.Error("it was started")
			}
		})
	}
}

func TestNotInstalledErrorEndsWithTheFirstHost(t *testing.T) {
	a, h := newFirstControllerRig(t)
	cl := &client.Client{Config: filepath.Join(a.Dir, "hlctl.yaml")}
	c, err := cl.LoadContext()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.MarkNotInstalled(); err != nil {
		t.Fatal(err)
	}

	unreachable := loopbacktest.Address(t)
	a.Configure(unreachable)
	_, err = cl.Connect(t.Context())
	if !errors.Is(err, client.ErrNotInstalled) {
		t.Fatalf("Connect before the first host = %v, want ErrNotInstalled", err)
	}
	clitest.Contains(t, err.Error(), "hlctl hosts add root@127.")

	a.Configure(unreachable, "127.0.0.1:8401")
	clitest.Succeeds(t, a.add(h))
	a.Configure(unreachable)
	if _, err := cl.Connect(t.Context()); err == nil || !strings.Contains(err.Error(), "no controller responds") {
		t.Errorf("Connect after the first host = %v, want an unreachable controller", err)
	}
}

func TestAddWithoutAControllerAcceptsOnlyTheControllersHost(t *testing.T) {
	a, h := newFirstControllerRig(t)
	// The folder is for a host of another address.
	file := filepath.Join(a.Dir, "controller-c1", "controller.yaml")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	a.Write("controller-c1/controller.yaml", strings.ReplaceAll(string(data), "127.0.0.1", "127.0.0.2"))
	a.Configure("127.0.0.1:1", "127.0.0.2:8401")
	got := a.add(h)
	clitest.Fails(t, got, "no controller responds", "start with its host: hlctl hosts add root@127.0.0.2")
	wantNothingRan(t, h)

	// Without a folder, the error is that of the unreachable controller.
	if err := os.RemoveAll(filepath.Join(a.Dir, "controller-c1")); err != nil {
		t.Fatal(err)
	}
	got = a.add(h)
	clitest.Fails(t, got, "no controller responds")
	clitest.Lacks(t, got.Err, "start with its host")
	wantNothingRan(t, h)

	// If the controllers refuse our certificate, nothing is set up.
	a.Configure(a.Address)
	a.Issue("admin", pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, -time.Minute)
	clitest.Fails(t, a.add(h), "hlctl trust renew")
	if len(h.Calls) > 0 {
		t.Errorf("calls = %v, want none", h.Calls)
	}
}

// addExtraController runs hosts add --controller for a host. The rig's controller stands in for the new controller.
func (a *addRig) addExtraController(h *onhosttest.Host, change func(*hostsAdd)) clitest.Result {
	a.T.Helper()
	a.T.Chdir(a.Dir)
	var out, errw clitest.Buffer
	env := a.Env(strings.NewReader(""), &out, &errw)
	env.Config = a.Path("hlctl.yaml")
	env.Format = "table"
	o := &hostsAdd{
		env: env, ssh: command.SSHFlags{Identity: a.Path(".ssh/id_ed25519"), Config: "none"}, from: "dist", checksum: a.sum, wantController: true,
		timeout: 10 * time.Second, poll: time.Millisecond, port: netip.MustParseAddrPort(a.Address).Port(),
		etcd: etcdFlags{endpoints: []string{"https://192.0.2.20:2379"}, ca: "e-ca", cert: "e-cert", key: "e-key"},
	}
	if change != nil {
		change(o)
	}
	err := o.run(a.T.Context(), []string{h.Target()})
	text := errw.String()
	if err != nil {
		text += err.Error()
	}
	return clitest.Result{Code: exit.Code(err), Out: a.Mask(out.String()), Err: text}
}

// newExtraControllerRig returns a fleet with a controller, and a host for a second controller.
func newExtraControllerRig(t *testing.T) (*addRig, *onhosttest.Host) {
	a := newAddRig(t)
	h := a.StartHost("pve2")
	h.AddToKnownHosts(t, a.Dir)
	for _, name := range []string{"e-ca", "e-cert", "e-key"} {
		a.Write(name, name)
	}
	a.Write(trust.FleetKeyFile, clitest.NewFleetKey())
	root, err := pki.NewCA("homelab", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := root.Write(a.Path(trust.RootCertFile), a.Path(trust.RootKeyFile)); err != nil {
		t.Fatal(err)
	}
	return a, h
}

func TestExtraControllerGetsItsOwnIssuingCA(t *testing.T) {
	a, h := newExtraControllerRig(t)
	clitest.Succeeds(t, a.addExtraController(h, nil), "pve2  controller   0.0 s  pve2, listening on 127.0.0.1:8401, listed in DIR/hlctl.yaml", "pve2 is online.")

	const state = "/var/lib/hl-controller/"
	if want := clitest.ReadFile(t, a.Path(trust.FleetKeyFile)); h.Files[state+trust.FleetKeyFile] != want {
		t.Errorf("fleet key = %v, want %v", h.Files[state+trust.FleetKeyFile], want)
	}
	if want := "e-key"; h.Files[state+"etcd.key"] != want {
		t.Errorf("etcd.key = %q, want %q", h.Files[state+"etcd.key"], want)
	}
	if want := "0600"; h.Modes[state+"issuing-ca.key"] != want {
		t.Errorf("mode of issuing-ca.key = %q, want %q", h.Modes[state+"issuing-ca.key"], want)
	}

	a.Write("i.pem", h.Files[state+"issuing-ca.pem"])
	a.Write("i.key", h.Files[state+"issuing-ca.key"])
	ca, err := pki.LoadCA(a.Path("i.pem"), a.Path("i.key"), nil)
	if err != nil {
		t.Fatalf("LoadCA: %v", err)
	}
	if ca.IsRoot() {
		t.Error("the host got a root, want an issuing CA")
	}
	if got, want := ca.Fleet(), "homelab"; got != want {
		t.Errorf("fleet = %q, want %q", got, want)
	}
	clitest.Contains(t, h.Files[onhost.ControllerConfig], "--advertise 127.0.0.1 --etcd-endpoints https://192.0.2.20:2379")

	// No copy of the issuing key stays on this machine.
	left, err := filepath.Glob(filepath.Join(a.Dir, "controller-*"))
	if err != nil {
		t.Fatalf("Glob: %v", err)
	}
	if len(left) > 0 {
		t.Errorf("local folders = %q, want none", left)
	}

	h.TakeMutatingCalls()
	before := maps.Clone(h.Files)
	clitest.Succeeds(t, a.addExtraController(h, nil), "nothing to do")
	wantUnchanged(t, h, before)
}

func TestExtraControllerSetupResumes(t *testing.T) {
	for _, at := range []string{"put /var/lib/hl-controller/issuing-ca.key", "/usr/sbin/hl-controller enrol", "systemctl enable --now hl-controller", onhosttest.PowerFails} {
		t.Run(filepath.Base(at), func(t *testing.T) {
			a, h := newExtraControllerRig(t)
			h.DisconnectAt = at
			clitest.Fails(t, a.addExtraController(h, nil))

			h.Lock()
			h.DisconnectAt = ""
			h.Unlock()
			clitest.Succeeds(t, a.addExtraController(h, nil))
			if !h.Units[onhost.ControllerService].Active {
				t.Error("the controller is stopped, want it running")
			}
			if n := len(a.Registry.ValidCertificates(pki.RoleController, "pve2")); n != 1 {
				t.Errorf("valid certificates = %v, want 1", n)
			}
		})
	}
}

// The files that a removed controller leaves on its host are useless, except for the fleet key.
func TestRemovedControllerComesBackWithAnotherIssuingCA(t *testing.T) {
	a, h := newExtraControllerRig(t)
	clitest.Succeeds(t, a.addExtraController(h, nil))

	const state = "/var/lib/hl-controller/"
	before := maps.Clone(h.Files)
	for _, c := range a.Registry.Issued {
		if c.GetRole() == pki.RoleController {
			c.Revoked = timestamppb.Now()
		}
	}
	h.Lock()
	h.Units[onhost.ControllerService].Active = false
	h.Unlock()

	clitest.Succeeds(t, a.addExtraController(h, nil), "pve2, listening on 127.0.0.1:8401", "pve2 is online.")
	for _, name := range []string{"controller.crt", "issuing-ca.pem", "issuing-ca.key"} {
		if h.Files[state+name] == before[state+name] {
			t.Errorf("%s is as it was", name)
		}
	}
	if want := before[state+trust.FleetKeyFile]; h.Files[state+trust.FleetKeyFile] != want {
		t.Errorf("fleet key = %v, want %v", h.Files[state+trust.FleetKeyFile], want)
	}
	if n := len(a.Registry.ValidCertificates(pki.RoleController, "pve2")); n != 1 {
		t.Errorf("valid certificates = %v, want 1", n)
	}
}

func TestExtraControllerIsRefusedBeforeAnyUpload(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*addRig, *hostsAdd)
		says   string
	}{
		"no etcd":           {func(_ *addRig, o *hostsAdd) { o.etcd = etcdFlags{} }, "name it with --etcd-endpoints"},
		"half an etcd":      {func(_ *addRig, o *hostsAdd) { o.etcd.key = "" }, "another controller needs"},
		"no such etcd":      {func(_ *addRig, o *hostsAdd) { o.etcd.endpoints = []string{"http://192.0.2.1:2379"} }, "is not https://IP:PORT"},
		"without a message": {func(_ *addRig, o *hostsAdd) { o.wantController = false }, "need --controller"},
		"embedded store":    {func(a *addRig, _ *hostsAdd) { a.Registry.HasOwnStore = true }, "an etcd of its own"},
		"no root":           {func(a *addRig, _ *hostsAdd) { _ = os.Remove(a.Path(trust.RootKeyFile)) }, "the root key is required to sign the controller's issuing CA"},
	} {
		t.Run(name, func(t *testing.T) {
			a, h := newExtraControllerRig(t)
			got := a.addExtraController(h, func(o *hostsAdd) { c.change(a, o) })
			clitest.Fails(t, got, c.says)
			for file := range h.Files {
				if strings.HasPrefix(file, "/var/lib/hl-controller") {
					t.Errorf("the host has %s, want no file of a controller", file)
				}
			}
		})
	}
}
