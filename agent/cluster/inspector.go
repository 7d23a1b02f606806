package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/mount"
	"github.com/homeiac/homelab/agent/restore"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// Inspector inspects guests for an observation, and remembers what it learns about them.
type Inspector struct {
	Guests *guest.Finder
	Files  *image.Store
	// Packages returns a guest's pending updates as last read in that boot, or nil. It may use sh later to read them.
	// Without it, a probe has none.
	Packages func(want *homelabv1.GuestWant, bootID string, sh *guest.Shell) *homelabv1.Packages
	Now      func() time.Time

	cache     guestCache
	logins    loginCache
	etcdDisks etcdDisks
}

// ExtraBootTime returns how much longer than its boot timeout the guest may take. The boot step
// waits that long. The controller gets the value too, so that it does not reset a guest that may
// still be booting.
func (i *Inspector) ExtraBootTime(want *homelabv1.GuestWant, cpu float64) time.Duration {
	return extraBootTime(want, cpu, i.cache.get(want.GetIdentity()).boot)
}

// probeMargin is how long before the caller's deadline an inspection ends, so that one unresponsive
// guest does not fail the whole observation.
const probeMargin = 500 * time.Millisecond

// probeTimeout returns the timeout for inspecting a guest, given the timeout of one check.
func probeTimeout(ctx context.Context, check time.Duration) time.Duration {
	timeout := 2 * check // one to connect, one for the checks
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, max(time.Until(end)-probeMargin, time.Second))
	}
	return timeout
}

// UnknownProbe returns a probe result in which everything is unknown, for the given reason.
func (i *Inspector) UnknownProbe(req *agentv1.LookRequest, vm *homelabv1.VirtualMachine, reason string) *homelabv1.GuestLook {
	guestProbe := i.newGuestProbe(req, vm)
	guestProbe.Ssh = fact.Unknown(reason)
	return markFactsUnknown(guestProbe, req, reason)
}

func (i *Inspector) newGuestProbe(req *agentv1.LookRequest, vm *homelabv1.VirtualMachine) *homelabv1.GuestLook {
	return &homelabv1.GuestLook{Identity: req.GetWant().GetIdentity(), At: timestamppb.New(i.Now()), GuestAgent: vm.GetGuestAgent()}
}

// markFactsUnknown marks all facts from inside the guest as unknown.
func markFactsUnknown(l *homelabv1.GuestLook, req *agentv1.LookRequest, reason string) *homelabv1.GuestLook {
	l.CloudInit = fact.Unknown(reason)
	l.Booted = fact.Unknown(reason)
	l.K3S = &homelabv1.K3SLook{
		Looked: fact.Unknown(reason), ServerActive: fact.Unknown(reason), AgentActive: fact.Unknown(reason),
		ServerData: fact.Unknown(reason), AgentData: fact.Unknown(reason),
	}
	if req.GetCluster() {
		l.K3S.Nodes = &homelabv1.NodesView{Known: fact.Unknown(reason)}
		l.K3S.Etcd = &homelabv1.EtcdView{Known: fact.Unknown(reason)}
	}
	return l
}

// Inspect inspects a guest over SSH. It never fails: a fact that cannot be read is unknown. Each script through the guest
// agent starts a process on the host, so Inspect asks it only to distinguish an outdated record from another machine.
func (i *Inspector) Inspect(ctx context.Context, req *agentv1.LookRequest, vm *homelabv1.VirtualMachine) *homelabv1.GuestLook {
	want := req.GetWant()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout(ctx, i.cache.get(want.GetIdentity()).checkTimeout()))
	defer cancel()
	t, err := i.Guests.Target(want, vm)
	if err != nil {
		return i.UnknownProbe(req, vm, err.Error())
	}

	seen := i.probeOverSSH(ctx, req, vm, t)
	if req.GetCluster() {
		seen.K3S.EtcdDisk = i.etcdDisks.get(diskKey(vm), i.Now())
	}

	doubt := slices.Contains([]string{string(guest.NoHostKey), string(guest.WrongHostKey), anotherMachine}, seen.GetSshWhy())
	if agent := i.Guests.Agent(vm); doubt && agent != nil && want.GetTakesBack() {
		if system, err := guest.ReadSystem(ctx, agent, want.GetIdentity()); err == nil {
			seen.Differs = system.Differences(want, t)
		}
	}
	return seen
}

func (i *Inspector) probeOverSSH(ctx context.Context, req *agentv1.LookRequest, vm *homelabv1.VirtualMachine, t guest.Target) *homelabv1.GuestLook {
	want := req.GetWant()
	seen := i.newGuestProbe(req, vm)
	known := i.cache.get(want.GetIdentity())

	t.HandshakeTimeout = known.checkTimeout()
	connect, connected := context.WithTimeout(ctx, known.checkTimeout())
	sh, err := i.logins.open(connect, want.GetIdentity(), t)
	connected()
	seen.Ssh = sshFact(err)
	if err != nil {
		seen.SshWhy = sshFailureReason(err)
		if seen.GetSshWhy() == string(guest.Auth) && want.GetIdentity().GetGeneration() == 0 {
			seen.Ssh.Reason += "; " + remediation.Adopt.To("to allow the host agent to log in", want.GetIdentity().GetGuest()).String()
		}
		seen.Addresses = vm.GetAddresses()
		return markFactsUnknown(seen, req, err.Error())
	}

	// The checks run in parallel, so that a slow check does not hide the others' results.
	var (
		asked                 sync.WaitGroup
		inK3s, nodes, outside []byte
		etcd                  *homelabv1.EtcdView
		names                 []string
		daemonSets            []k3s.DaemonSet
		atVIP                 *homelabv1.Fact
		manifests             *homelabv1.ManifestsView
		placed                = known.manifests
		k3sTook, systemTook   time.Duration
	)
	system := k3s.SystemScript
	if known.cloudInit != nil {
		system = k3s.IdentityScript
	}
	ofK3s := k3s.K3sScript
	if !want.GetK3S() && !req.GetCluster() {
		ofK3s = k3s.K3sIfAnyScript
	}

	began := time.Now()
	timeout := known.checkTimeout()
	asked.Go(func() {
		script := probeScriptFor(want, k3s.WithVolumeFolders(ofK3s, req.GetVolumeFolders()))
		inK3s = runCheckScript(ctx, sh, script, timeout)
		k3sTook = time.Since(began)
	})
	if req.GetCluster() {
		asked.Go(func() { nodes = runCheckScript(ctx, sh, k3s.NodesCheckScript, timeout) })
		asked.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			etcd = readEtcdView(ctx, sh)
		})
		asked.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			manifests, placed = readManifestsView(ctx, sh, placed)
		})
		asked.Go(func() { names = readAPICertificateNames(ctx, sh) })
		asked.Go(func() { atVIP = vipFact(ctx, sh, req, known.slowestCheck) })
	}
	if req.GetFindKubeVips() {
		asked.Go(func() { daemonSets, _ = listDaemonSets(ctx, sh, timeout) }) // after an error, the planner judges by atVIP
	}
	outside = runCheckScript(ctx, sh, probeScriptFor(want, system), timeout)
	systemTook = time.Since(began)
	asked.Wait()

	p, err := k3s.ParseProbe(slices.Concat(inK3s, nodes, outside))
	if err != nil {
		return markFactsUnknown(seen, req, err.Error())
	}
	if id := want.GetMachineId(); id != "" && p.MachineID.Known && p.MachineID.Value != id {
		// A clone has the guest's host key and perhaps its address, but its state says nothing
		// about the guest.
		why := "another machine answers: its machine-id is " + p.MachineID.Value + " and should be " + id
		markFactsUnknown(seen, req, why)
		seen.MachineId = p.MachineID.Value
		seen.Ssh = fact.No(why)
		seen.Booted = fact.No(why)
		seen.SshWhy = anotherMachine
		return seen
	}

	if known.cloudInit != nil {
		p.CloudInit = k3s.Reading[k3s.CloudInit]{Known: true, Value: *known.cloudInit}
	}
	i.cache.update(want.GetIdentity(), func(m *cachedGuest) {
		m.recordDuration(max(k3sTook, systemTook)) // excludes the Node check: a hung API is not a slow guest
		m.manifests = placed
		if p.CloudInit.Known && p.CloudInit.Value.Done() {
			m.cloudInit = &p.CloudInit.Value
		}
	})

	fillGuestFacts(seen, want, p)
	if fact.IsYes(seen.GetBooted()) && i.Packages != nil {
		seen.Packages = i.Packages(want, p.BootID, sh)
	}
	seen.InstallsGuestAgent = p.GuestAgent.Pending
	if said := p.GuestAgent.Failure; said != "" {
		seen.GuestAgentFailure = "the last attempt failed with:\n" + said // viewers get only the first line
	}

	seen.MountsKnown = p.Mounts.Known
	for _, m := range p.Mounts.Value {
		seen.Mounts = append(seen.Mounts, &homelabv1.Mount{Slot: m.Slot, Path: m.Path, Mounted: m.Mounted})
	}
	probeFolders(ctx, sh, req, seen, timeout)
	probeSetAside(ctx, sh, seen, timeout)
	if source := req.GetRegistriesFile(); source != "" {
		seen.K3S.Registries = &homelabv1.FileComparison{Source: source, Equal: i.compareRegistries(ctx, sh, source, timeout)}
	}
	if f := p.VolumeFolders; f != nil {
		seen.VolumeFolders = foldersMessage(f)
	}
	if p.CloudInit.Value.Failed() && fact.IsNo(seen.GetCloudInit()) {
		if res, err := sh.Run(ctx, guest.CloudInitLogScript, nil); err == nil {
			seen.CloudInit.Reason += "\n" + strings.TrimSpace(string(res.Stdout))
		}
	}

	if req.GetCluster() {
		seen.K3S.Nodes = withVolumes(nodesView(p.Nodes), p.Volumes)
		seen.K3S.Nodes.KubeVips = k3s.ForeignKubeVIPs(daemonSets)
		seen.K3S.Nodes.KubeVipInterfaces = k3s.KubeVIPInterfaces(daemonSets)
		seen.K3S.Nodes.Cluster = identifyCluster(ctx, sh, p, req.GetCaHash(), timeout)
		seen.K3S.Etcd = etcd
		etcd.Space = fillQuota(etcd.GetSpace(), p.Config)
		fillVIP(seen.GetK3S(), req.GetVip(), atVIP, p.Addresses)
		seen.K3S.ServingNames = names
		seen.K3S.Manifests = manifests
		if p.ServerData.Value && !k3s.UsesSQLite(seen.GetK3S()) {
			i.etcdDisks.refresh(ctx, diskKey(vm), sh.Conn().DialContext, i.Now())
		}
	}
	return seen
}

// identifyCluster returns the cluster of a server whose API answers, or nil. Another CA than the expected one may only have been
// rotated, so it asks for the namespace kube-system then.
func identifyCluster(ctx context.Context, sh *guest.Shell, p k3s.Probe, expectedCA string, timeout time.Duration) *homelabv1.ClusterIdentity {
	if !p.Nodes.Known || p.CAHash == "" {
		return nil
	}
	identity := &homelabv1.ClusterIdentity{CaHash: p.CAHash}
	if expectedCA == "" || expectedCA == p.CAHash {
		return identity
	}

	if id, err := k3s.ParseClusterID(runCheckScript(ctx, sh, k3s.ClusterScript, timeout)); err == nil {
		identity.Uid = id.UID
		identity.Created = timestamppb.New(id.Created)
	}
	return identity
}

// probeFolders adds which of the folders that get a disk have files, and which moves of files are unfinished. If that
// fails, the step that mounts refuses such a folder.
func probeFolders(ctx context.Context, sh *guest.Shell, req *agentv1.LookRequest, seen *homelabv1.GuestLook, timeout time.Duration) {
	if len(req.GetFolders())+len(req.GetWant().GetHardware().GetDataDisks()) == 0 || !seen.GetMountsKnown() {
		return
	}
	folders := xslices.Without(req.GetFolders(), func(folder string) bool {
		return slices.ContainsFunc(seen.GetMounts(), func(m *homelabv1.Mount) bool { return m.GetMounted() && diskslot.Overlap(m.GetPath(), folder) })
	})
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if found, err := mount.Inspect(ctx, sh, folders); err == nil {
		seen.FoldersWithFiles = found.WithFiles
		seen.MovingFolders = found.Moving
	}
}

// probeSetAside adds what restores of files have left on the guest's disks.
func probeSetAside(ctx context.Context, sh *guest.Shell, seen *homelabv1.GuestLook, timeout time.Duration) {
	mounts := []string{"/"}
	for _, m := range seen.GetMounts() {
		mounts = append(mounts, m.GetPath())
	}
	for _, m := range seen.GetK3S().GetSystem().GetMounts() {
		mounts = append(mounts, m.GetPath())
	}
	slices.Sort(mounts)

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	seen.SetAside, _ = restore.ListSetAside(ctx, sh, slices.Compact(mounts)) // the next probe tries again
}

// runCheckScript runs one script and returns its output, with the reason added for each missing section.
func runCheckScript(ctx context.Context, sh *guest.Shell, script string, timeout time.Duration) []byte {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	res, err := sh.Run(ctx, script, nil)
	why := guest.Tail(res.Stderr, 1)
	switch {
	case ctx.Err() != nil:
		why = fmt.Sprintf("no response within %s", time.Since(began).Round(100*time.Millisecond))
	case err != nil:
		why = err.Error()
	}
	return k3s.ExplainMissing(script, res.Stdout, why)
}

// anotherMachine is the SshWhy value for a different machine that answers with the guest's host
// key, such as a clone.
const anotherMachine = "machine"

// sshFailureReason returns the SshWhy value for an SSH error.
func sshFailureReason(err error) string {
	if se, ok := errors.AsType[*guest.SSHError](err); ok {
		return string(se.Why)
	}
	return string(guest.Broken)
}

// certificateReadTimeout is the timeout for reading the API server's certificate.
const certificateReadTimeout = time.Second

// readAPICertificateNames returns the names in the API server's certificate, or nil if it presents none. No
// request is sent, so the certificate need not be trusted.
func readAPICertificateNames(ctx context.Context, sh *guest.Shell) []string {
	ctx, cancel := context.WithTimeout(ctx, certificateReadTimeout)
	defer cancel()
	raw, err := sh.Conn().DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(k3s.APIPort)))
	if err != nil {
		return nil
	}
	defer raw.Close()
	// A connection through an SSH tunnel does not support deadlines.
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	var names []string
	conn := tls.Client(raw, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // the certificate's names are only reported, not trusted
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) > 0 {
				names = slices.Clone(cs.PeerCertificates[0].DNSNames)
				for _, ip := range cs.PeerCertificates[0].IPAddresses {
					names = append(names, ip.String())
				}
			}
			return nil
		},
	})

	_ = conn.HandshakeContext(ctx) // a server that rejects the client has already sent its certificate
	slices.Sort(names)
	return slices.Compact(names)
}

// fillGuestFacts converts the probe's readings to facts.
func fillGuestFacts(l *homelabv1.GuestLook, want *homelabv1.GuestWant, p k3s.Probe) {
	l.Hostname = p.Hostname.Value
	l.MachineId = p.MachineID.Value
	for _, a := range p.Addresses.Value {
		l.Addresses = append(l.Addresses, a.Prefix.String())
	}

	finished := guest.IsCloudInitDone(want, p)
	l.CloudInit = fact.Unknown(p.CloudInit.Reason)
	if p.CloudInit.Known {
		c := p.CloudInit.Value
		text := c.String()
		switch {
		case c.Done():
			l.CloudInit = fact.Yes(text)
		case finished:
			l.CloudInit = fact.Yes("finished at an earlier boot; now " + text)
		default:
			l.CloudInit = fact.No(text)
		}
	}

	// Until cloud-init has finished, a guest has the image's hostname.
	name := guest.Hostname(want)
	wrongHostname := p.Hostname.Known && name != "" && p.Hostname.Value != name
	if finished && wrongHostname {
		l.SshWhy = anotherMachine
	}

	v := guest.CheckBoot(want, p)
	switch {
	case v.Booted:
		l.Booted = fact.Yes("")
	case v.Wrong != "":
		l.Booted = fact.No(v.Wrong)
	case (finished || p.CloudInit.Known) && p.Hostname.Known && p.Addresses.Known:
		l.Booted = fact.No(v.Waiting)
	default:
		l.Booted = fact.Unknown(v.Waiting)
	}
	l.Booted.Cause = max(v.Cause, homelabv1.Cause_CAUSE_OTHER)
	l.K3S = k3sFacts(p, want, l.GetAt().AsTime())
}

// k3sFacts converts the probe's readings of k3s to facts. want may be nil.
func k3sFacts(p k3s.Probe, want *homelabv1.GuestWant, now time.Time) *homelabv1.K3SLook {
	k := &homelabv1.K3SLook{
		Looked:       fact.Yes(""),
		Version:      p.Version.Value,
		ServerActive: unitFact(p.ServerUnit, p.Needs, want),
		AgentActive:  unitFact(p.AgentUnit, p.Needs, want),
		ServerData:   readingFact(p.ServerData),
		AgentData:    readingFact(p.AgentData),
		ConfigYaml:   p.Config.Value,
		TokenId:      p.TokenID,
		Provided:     needsFact(p.Needs, now),
		EtcdLogLost:  p.Needs.Stopped && k3s.LostEtcdLog(p.Needs.Log),
		EtcdDamaged:  p.Needs.HasDamagedEtcd(),
		Installation: p.Installation.Description(),
		Datastore:    p.Datastore,
		UserFiles:    p.UserFiles,

		AgentTokenId:     p.AgentTokenID,
		BootstrapTokenId: p.BootstrapTokenID,
		System:           p.System,
		HasSqliteFile:    p.HasSQLiteFile,
		KeepsContainers:  p.Needs.KillMode == "process",
	}
	if !p.Version.Known {
		k.Looked = fact.Unknown(p.Version.Reason)
	}
	return k
}

func readingFact(r k3s.Reading[bool]) *homelabv1.Fact {
	switch {
	case !r.Known:
		return fact.Unknown(r.Reason)
	case r.Value:
		return fact.Yes("")
	}
	return fact.No("")
}

func nodesView(r k3s.Reading[[]k3s.Node]) *homelabv1.NodesView {
	if !r.Known {
		return &homelabv1.NodesView{Known: fact.Unknown(r.Reason)}
	}

	v := &homelabv1.NodesView{Known: fact.Yes("")}
	for _, n := range r.Value {
		ready := truthFact(n.Ready, n.ReadyReason)
		switch {
		case n.Unreachable:
			ready.Cause = homelabv1.Cause_CAUSE_KUBELET_SILENT
		case n.LacksCNI:
			ready.Cause = homelabv1.Cause_CAUSE_NO_CNI
		default:
			ready.Cause = homelabv1.Cause_CAUSE_OTHER
		}
		v.Nodes = append(v.Nodes, &homelabv1.Node{
			Name: n.Name, Uid: n.UID, MachineId: n.MachineID, SystemUuid: n.SystemUUID, Ready: ready, Version: n.Version,
			Server: n.Server, Address: n.InternalIP, EtcdName: n.EtcdName, Cordoned: n.Cordoned, OwnCordon: n.CordonedBy == k3s.FieldManager,
			Labels: n.Labels, Taints: n.Taints, LabelsByHand: n.ManualLabels, Annotations: n.Annotations, SettingsYaml: n.Settings,
		})
	}
	return v
}

func truthFact(t k3s.Truth, reason string) *homelabv1.Fact {
	switch t {
	case k3s.True:
		return fact.Yes("")
	case k3s.False:
		return fact.No(reason)
	}
	return fact.Unknown(reason)
}

// sshFact converts the result of a login to a fact. The fact is unknown only if no connection was
// attempted.
func sshFact(err error) *homelabv1.Fact {
	var se *guest.SSHError
	switch {
	case err == nil:
		return fact.Yes("")
	case errors.As(err, &se) && (se.Why == guest.NoAddress || se.Why == guest.NoHostKey):
		return fact.Unknown(se.Error())
	case errors.As(err, &se):
		return fact.No(se.Error())
	}
	return fact.Unknown(err.Error())
}
