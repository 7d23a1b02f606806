package hosts

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	"github.com/homeiac/homelab/cli/remote/remotetest"
	"github.com/homeiac/homelab/internal/link/pki"
)

// addRig has hlctl, a package, and a fleet whose controller answers.
type addRig struct {
	*hostsRig
	sum string // of the package
}

func newAddRig(t *testing.T) *addRig {
	r := newHostsRig(t)
	r.Registry = clitest.NewRegistry(t, r.CA)
	if err := os.Mkdir(r.Path("dist"), 0o700); err != nil {
		t.Fatal(err)
	}
	r.Write("dist/homelab_1.3.0_amd64.deb", onhosttest.Deb("1.3.0"))
	r.Write("dist/homelab_1.3.0_arm64.deb", "!<arch>\nanother")
	return &addRig{r, onhost.SHA256([]byte(onhosttest.Deb("1.3.0")))}
}

// newAddRigWithHost returns an addRig, and an empty host whose host key is known.
func newAddRigWithHost(t *testing.T) (*addRig, *onhosttest.Host) {
	a := newAddRig(t)
	h := a.StartHost("pve1")
	h.AddToKnownHosts(t, a.Dir)
	return a, h
}

// add runs hosts add for a host, with more arguments.
func (a *addRig) add(h *onhosttest.Host, args ...string) clitest.Result {
	a.T.Helper()
	got := a.Run(append([]string{"hosts", "add", "--from", "dist", "--checksum", a.sum, "--ssh-config", "none", "--identity", a.Path(".ssh/id_ed25519"), h.Target()}, args...)...)
	return clitest.Result{Code: got.Code, Out: clitest.MaskAddress(h, got.Out), Err: clitest.MaskAddress(h, got.Err)}
}

var firstTime = []string{
	"mkdir -p -m 755 /var/cache/homelab",
	"put /var/cache/homelab/homelab_1.3.0_amd64.deb 0644",
	"dpkg --install " + onhost.PackagePath("1.3.0"),
	"/usr/sbin/hl-agent enrol --controller 192.0.2.10:8402 --token -",
	"systemctl enable --now hl-agent.service",
}

func TestAddIsIdempotent(t *testing.T) {
	a, h := newAddRigWithHost(t)
	got := a.add(h)
	want := `pve1  looked       0.0 s  Proxmox VE 9.2.11, homelab is not installed
pve1  installed    0.0 s  homelab 1.3.0
pve1  enrolled     0.0 s  agent@pve1 of fleet homelab, at 127.0.0.1
pve1  started      0.0 s  hl-agent, enabled at boot
pve1  online       0.0 s  connected to the controller, version devel
pve1 is online.  (0.0 s)
`
	if diff := cmp.Diff(clitest.Result{Out: want}, got); diff != "" {
		t.Fatalf("first add (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(firstTime, h.TakeMutatingCalls()); diff != "" {
		t.Errorf("commands (-want +got):\n%s", diff)
	}

	before := maps.Clone(h.Files)
	got = a.add(h)
	want = `pve1  looked       0.0 s  Proxmox VE 9.2.11, homelab 1.3.0, agent@pve1
pve1 is already installed, enrolled and online, nothing to do.  (0.0 s)
`
	if diff := cmp.Diff(clitest.Result{Out: want}, got); diff != "" {
		t.Errorf("second add (-want +got):\n%s", diff)
	}
	wantUnchanged(t, h, before)
	if len(a.Registry.CreatedTokens) != 1 {
		t.Errorf("tokens = %v, want 1", len(a.Registry.CreatedTokens))
	}

	var docs []addedDoc
	got = a.add(h, "-o", "json")
	clitest.Decode(t, got, &docs)
	if len(docs) != 1 {
		t.Fatalf("hosts = %v, want 1", len(docs))
	}
	doc := docs[0]
	if diff := cmp.Diff([]string{"pve1", "127.0.0.1", "unchanged"}, []string{doc.Name, doc.Address, doc.Result}); diff != "" {
		t.Errorf("name, address and result (-want +got):\n%s", diff)
	}
	if len(doc.Steps) != 6 {
		t.Errorf("steps = %v, want 6", len(doc.Steps))
	}
	if doc.Error != "" {
		t.Errorf("error = %q, want none", doc.Error)
	}
}

func TestAddRunsNothingWithAnUnverifiedHostKey(t *testing.T) {
	a := newAddRig(t)
	h := a.StartHost("pve1")
	clitest.Fails(t, a.add(h), "and hlctl cannot prompt without a terminal", "--host-key SHA256:")

	known := a.Path(".ssh/known_hosts")
	h.AddToKnownHosts(t, a.Dir)
	data, err := os.ReadFile(known)
	if err != nil {
		t.Fatal(err)
	}
	_, key, _ := strings.Cut(string(data), " ")
	otherKey := remotetest.AuthorizedKeyLine(remotetest.NewKey(t).PublicKey())
	changed := strings.Replace(string(data), strings.TrimSpace(key), strings.TrimSpace(otherKey), 1)
	if err := os.WriteFile(known, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}

	clitest.Fails(t, a.add(h, "--host-key", remotetest.Fingerprint(h.HostKey()), "--replace"), "has CHANGED", "ssh-keygen -f")
	if len(h.Calls)+len(h.Logins)+len(a.Registry.CreatedTokens) > 0 {
		t.Errorf("got calls %v, logins %v and %d tokens, want none", h.Calls, h.Logins, len(a.Registry.CreatedTokens))
	}

	// Once the host key is no longer in known_hosts, its fingerprint is enough.
	if err := os.Remove(known); err != nil {
		t.Fatal(err)
	}
	clitest.Succeeds(t, a.add(h, "--host-key", remotetest.Fingerprint(h.HostKey())))
}

func TestAddAsksAboutAnUnknownHostKeyOnATerminal(t *testing.T) {
	a := newAddRig(t)
	h := a.StartHost("pve1")
	terminal := func(env *command.Env) { env.InIsTerm = true }
	args := []string{"hosts", "add", "--from", "dist", "--checksum", a.sum, "--ssh-config", "none", "--identity", a.Path(".ssh/id_ed25519"), h.Target()}

	for _, answer := range []string{"\n", "n\n", "yep\n"} {
		got := a.RunWith(t.Context(), strings.NewReader(answer), terminal, args...)
		clitest.Fails(t, got, remotetest.Fingerprint(h.HostKey()), "nothing was sent to it")
		if len(h.Calls)+len(h.Logins) > 0 {
			t.Errorf("answer %q: got calls %v and logins %v, want none", answer, h.Calls, h.Logins)
		}
	}

	got := a.RunWith(t.Context(), strings.NewReader("yes\n"), terminal, args...)
	clitest.Succeeds(t, got)
	clitest.Contains(t, got.Err, "Trust this host key? [y/N] ")

	got = a.Run(args...)
	clitest.Succeeds(t, got)
	if got.Err != "" {
		t.Errorf("stderr with a known key = %q, want none", got.Err)
	}
}

func TestAddRefusesAnUnsuitableHost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*onhosttest.Host)
		args   []string
		says   string
	}{
		"Proxmox VE is not installed": {func(h *onhosttest.Host) { h.Missing = []string{"pveversion"} }, nil, "Proxmox VE is not installed (no pveversion)"},
		"no qm":                       {func(h *onhosttest.Host) { h.Missing = []string{"qm"} }, nil, "Proxmox VE is not installed (no command -v qm)"},
		"all reasons at once": {func(h *onhosttest.Host) {
			h.Arch = "arm64"
			h.Missing = []string{"systemctl"}
		}, nil, "the host's architecture is arm64, but the package is for amd64; systemd is missing"},
		"dpkg is missing": {func(h *onhosttest.Host) { h.Missing = []string{"dpkg"} }, nil, "dpkg is missing"},
		"not root":        {func(h *onhosttest.Host) { h.UID = "1000" }, nil, "is not root (uid 1000)"},
		"no name":         {func(h *onhosttest.Host) { h.Hostname = "PVE_1" }, nil, "--name NAME"},
		"not its address": {func(*onhosttest.Host) {}, []string{"--address", "192.0.2.7"}, "192.0.2.7 is not an address of the host, which has 127.0.0.1, 10.9.9.9"},
		"another fleet's": {func(h *onhosttest.Host) {
			ca, err := pki.NewCA("elsewhere", 1e12, clitest.StartTime)
			if err != nil {
				panic(err)
			}
			pair, err := ca.Issue(pki.Identity{Role: pki.RoleAgent, Name: "pve1"}, 1e12, clitest.StartTime)
			if err != nil {
				panic(err)
			}
			h.Files[onhost.AgentConfig] = "name: pve1\ncert: a.crt\n"
			h.Files["/etc/homelab/a.crt"] = string(pair.Cert)
		}, nil, "the host belongs to another fleet (elsewhere"},
		"another name": {func(h *onhosttest.Host) { h.Files[onhost.AgentConfig] = "name: old\n" }, []string{"--name", "new"}, "the name cannot change"},
	} {
		t.Run(name, func(t *testing.T) {
			a, h := newAddRigWithHost(t)
			c.change(h)
			before := maps.Clone(h.Files)
			clitest.Fails(t, a.add(h, c.args...), c.says)
			wantUnchanged(t, h, before)
			if len(a.Registry.CreatedTokens) != 0 {
				t.Errorf("tokens = %v, want 0", len(a.Registry.CreatedTokens))
			}
		})
	}
}

func TestAddRefusesAPackageWithAWrongChecksum(t *testing.T) {
	a, h := newAddRigWithHost(t)
	a.Write("dist/homelab_1.3.0_amd64.deb", "!<arch>\nsomething else")
	clitest.Fails(t, a.add(h), "no package in dist has the checksum "+a.sum)
	if len(h.Calls) > 0 {
		t.Errorf("calls = %v, want none", h.Calls)
	}
}

func TestTokenIsNeverInArgumentsOrErrors(t *testing.T) {
	a, h := newAddRigWithHost(t)
	h.Fails["/usr/sbin/hl-agent enrol"] = "hl-agent: enrol at 192.0.2.10:8402: connection refused"
	got := a.add(h)
	clitest.Fails(t, got, "connection refused", "hlctl hosts add root@HOST")

	delete(h.Fails, "/usr/sbin/hl-agent enrol")
	again := a.add(h)
	clitest.Succeeds(t, again)

	texts := a.Registry.TokenTexts()
	if len(texts) != 2 {
		t.Fatalf("tokens = %d, want 2", len(texts))
	}
	for _, text := range texts {
		for what, is := range map[string]string{"the host's arguments and files": h.DumpCallsAndFiles(), "what is shown": got.Out + got.Err + again.Out + again.Err} {
			if strings.Contains(is, strings.TrimPrefix(text, "hl1_")) {
				t.Errorf("a token is in %s", what)
			}
		}
	}
}

// Wherever the command is interrupted, a second run finishes it, and does nothing twice.
func TestAddResumesAfterAnInterruption(t *testing.T) {
	for _, at := range []string{
		"hostname", "put /var/cache/homelab/homelab_1.3.0_amd64.deb", "dpkg --install", "/usr/sbin/hl-agent enrol", "systemctl enable --now hl-agent",
		onhosttest.PowerFails,
	} {
		t.Run(strings.SplitN(at, "\n", 2)[0], func(t *testing.T) {
			a, h := newAddRigWithHost(t)
			h.DisconnectAt = at
			clitest.Fails(t, a.add(h))

			h.Lock()
			h.DisconnectAt = ""
			key := h.Files["/var/lib/hl-agent/agent.key"]
			h.Unlock()
			clitest.Succeeds(t, a.add(h), "pve1  looked")
			if h.Daemon(onhost.AgentService).Version == "" {
				t.Error("the agent does not run, want it online")
			}
			if n := len(a.Registry.ValidCertificates(pki.RoleAgent, "pve1")); n != 1 {
				t.Errorf("valid certificates = %v, want 1", n)
			}
			if key != "" && h.Files["/var/lib/hl-agent/agent.key"] != key {
				t.Error("the key is another one")
			}

			h.TakeMutatingCalls()
			clitest.Succeeds(t, a.add(h))
			wantNothingRan(t, h)
		})
	}
}

func TestAddNeedsReplaceForANameInUse(t *testing.T) {
	a := newAddRig(t)
	old := a.StartHost("pve1")
	old.AddToKnownHosts(t, a.Dir)
	clitest.Succeeds(t, a.add(old))

	// This is another machine with the same hostname and address, or the same machine reinstalled. A host whose enrolment was
	// interrupted would have a key.
	h := a.StartHost("pve1")
	h.AddToKnownHosts(t, a.Dir)
	clitest.Fails(t, a.add(h), "hlctl hosts add root@HOST --replace")

	// A key is not enough while the old host answers.
	h.Files[onhost.AgentKey] = old.Files[onhost.AgentKey]
	clitest.Fails(t, a.add(h), "--replace")
	clitest.Succeeds(t, a.add(h, "--replace"), "its old certificate is revoked")
	if n := len(a.Registry.ValidCertificates(pki.RoleAgent, "pve1")); n != 1 {
		t.Errorf("valid certificates = %v, want 1", n)
	}

	// The old host is locked out, and needs --replace itself to come back.
	clitest.Fails(t, a.add(old, "--name", "pve1"), "--replace")

	// --replace also works on a healthy host, which gets a new certificate and restarts its agent.
	h.TakeMutatingCalls()
	clitest.Succeeds(t, a.add(h, "--replace"))
	if ran := h.TakeMutatingCalls(); !slices.Contains(ran, "systemctl restart hl-agent.service") {
		t.Errorf("ran %q, want a restart of the agent", ran)
	}
}

func TestAddDoesNotUpgradeARunningAgent(t *testing.T) {
	a, h := newAddRigWithHost(t)
	clitest.Succeeds(t, a.add(h))

	h.Installed = "1.2.2"
	h.TakeMutatingCalls()
	clitest.Succeeds(t, a.add(h), "! pve1: the host runs homelab 1.2.2, but this hlctl installs 1.3.0; to upgrade: hlctl hosts upgrade pve1",
		"pve1 is enrolled, but is not managed until it is upgraded")
	wantNothingRan(t, h)

	// A stopped agent can be upgraded, because no run uses it.
	h.Units[onhost.AgentService].Active = false
	clitest.Succeeds(t, a.add(h))
	if want := "1.3.0"; h.Installed != want {
		t.Errorf("installed version = %q, want %q", h.Installed, want)
	}
}

func TestAddShowsTheJournalOfAFailedAgent(t *testing.T) {
	a, h := newAddRigWithHost(t)
	h.BrokenVersions["1.3.0"] = true
	clitest.Fails(t, a.add(h), "Job for hl-agent.service failed", "it went ?[31mwrong", "journalctl -u hl-agent")
	delete(h.BrokenVersions, "1.3.0")
	got := a.add(h)
	clitest.Succeeds(t, got)
	clitest.Lacks(t, got.Out, "enrolled")
}

func TestAddReportsAnUnreachableAgent(t *testing.T) {
	a, h := newAddRigWithHost(t)
	a.Hosts = nil
	clitest.Fails(t, a.addExtraController(h, func(o *hostsAdd) {
		o.wantController = false
		o.etcd = etcdFlags{}
		o.timeout = 20 * time.Millisecond
	}), "not online after 0 s: the controller has not discovered the host", "hl-agent[12]: ?[1mdevel begins")
}

func TestAddReportsAFirewallThatBlocksTheAgent(t *testing.T) {
	a, h := newAddRigWithHost(t)
	h.PortsClosed = "Proxmox's firewall closes ports: add\n  IN ACCEPT -p tcp -dport 8400"
	clitest.Succeeds(t, a.add(h), "! pve1: Proxmox's firewall closes ports: add\n  IN ACCEPT -p tcp -dport 8400\n", "pve1 is online.")
}

func TestAddReportsAFirewallThatBlocksTheController(t *testing.T) {
	a, h := newFirstControllerRig(t)
	h.Before = nil
	h.PortsClosed = "Proxmox's firewall closes ports: add\n  IN ACCEPT -p tcp -dport 8401"
	clitest.Fails(t, a.addExtraController(h, func(o *hostsAdd) {
		o.wantController = false
		o.etcd = etcdFlags{}
		o.timeout = 20 * time.Millisecond
	}),
		"hl-controller was started, but is unreachable. Proxmox's firewall closes ports: add\n  IN ACCEPT -p tcp -dport 8401\n  then try again: hlctl hosts add")
}

func TestAddContinuesAfterOneHostFails(t *testing.T) {
	a := newAddRig(t)
	one := a.StartHost("pve1")
	two := a.StartHost("pve2")
	three := a.StartHost("pve3")
	for _, h := range []*onhosttest.Host{one, two, three} {
		h.AddToKnownHosts(t, a.Dir)
	}
	two.Arch = "arm64"

	got := a.add(one, two.Target(), three.Target())
	clitest.Wants(t, got, exit.Partial)
	clitest.Contains(t, got.Out, "pve1 is online.", "pve3 is online.")
	clitest.Contains(t, got.Err, "the host agent cannot run on pve2")

	for _, args := range [][]string{{"--name", "x"}, {"--address", "127.0.0.1"}, {"--host-key", "SHA256:x"}} {
		clitest.Fails(t, a.add(one, append(args, two.Target())...), args[0]+" applies to a single host")
	}
	clitest.Fails(t, a.add(one, "root@"), "is not root@HOST")
}
