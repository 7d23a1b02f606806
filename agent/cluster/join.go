package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// joining is the join of one guest.
type joining struct {
	s     *Steps
	e     step.Emit
	sh    *guest.Shell
	want  *homelabv1.GuestWant
	k3s   *homelabv1.K3SWant
	role  k3s.Role
	token k3s.Secret
	init  bool
	from  *restoration // nil: a new cluster starts empty
	phase string       // for people
	until time.Time    // the Spec's timeouts.join
	// began: an earlier attempt of this join left its mark in the guest.
	// learner: that attempt was stopped as a learner, which was removed from etcd since.
	// joined: it was a full member once. Its data may be the cluster's only copy, so it is
	// never cleaned.
	began, learner, joined bool
	// returns: it was a member, and no other server could give a token, since all of them
	// may be starting. Then nothing is installed, cleaned or restarted.
	returns bool
	// updating: a member gets another version or other settings. installed: the version is there.
	updating, installed bool
	// older is the role of an older k3s, which is cleaned first.
	older k3s.Role
	// moved: its k3s was restarted to use other addresses.
	moved bool
	// peer is where etcd is to know this server; zero for one that joins.
	peer netip.Addr
	// started is the latest start of k3s that was seen, and starts counts them.
	started time.Time
	starts  int
}

// join installs k3s and has the guest start or join the cluster, until its Node is Ready
// with the right version and, for a server, its etcd member has a vote. A join that fails
// stops its unit again, so that it does not go on unnoticed. A healthy server then removes
// its learner (RemoveLearner).
func (s *Steps) join(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	j, err := s.newJoining(req, e, false)
	if err != nil {
		return nil, err
	}
	return j.enter(ctx)
}

// start is join for the first server of a new cluster.
func (s *Steps) start(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	j, err := s.newJoining(req, e, true)
	if err != nil {
		return nil, err
	}
	return j.enter(ctx)
}

func (j *joining) enter(ctx context.Context) (_ *agentv1.StepResult, err error) {
	if j.sh, err = j.s.Guests.Open(ctx, j.want); err != nil {
		return nil, err
	}
	defer func() { _ = j.sh.Close() }() // it may be another one by then
	p, err := j.probe(ctx)
	if err != nil {
		return nil, err
	}
	in := j.returns
	if v := guest.Judge(j.want, p); j.returns {
		if v.Booted {
			err = j.follow(ctx, p)
		}
		if err == nil {
			err = j.awaitReturn(ctx)
		}
	} else if !v.Booted {
		// The guest must be what booting promised: on a wrong hostname or network
		// k3s would register it wrongly, and for good.
		return nil, errdefs.Errorf(errdefs.ErrRefused, "it has not booted: %s", v.Wrong+v.Waiting)
	} else {
		in, err = j.isMember(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	if !in {
		if err := j.s.ready(); err != nil {
			return nil, err
		}
		if j.older != "" {
			if err := j.clean(ctx, j.older); err != nil {
				return nil, err
			}
		}
		if err := j.install(ctx, p); err != nil {
			return nil, err
		}
		if err := j.awaitMember(ctx, max(time.Until(j.until), j.reserve())); err != nil {
			return nil, j.giveUp(ctx, err)
		}
	}
	if j.from != nil {
		if err := j.run(ctx, "forget", k3s.ForgetPasswordsScript(j.want.GetNodeName())); err != nil {
			return nil, err
		}
	}
	if !j.joined && !j.returns {
		if err := j.writeMark(ctx, asMember); err != nil {
			return nil, err
		}
	}
	text := "is a member: Ready, " + j.k3s.GetVersion()
	if j.role == k3s.Server {
		text += ", a voter"
	}
	r := step.Done(!in || j.moved, "%s", text)
	r.Learned.Addresses, r.Learned.MachineId = guest.Addresses(j.want, p.Addresses.Value), p.MachineID.Value
	if r.Learned.CaHash, err = j.caHash(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// roleOf is the role that is wanted, "" for none.
func roleOf(want *homelabv1.K3SWant) k3s.Role {
	switch want.GetRole() {
	case homelabv1.Role_ROLE_SERVER:
		return k3s.Server
	case homelabv1.Role_ROLE_AGENT:
		return k3s.Agent
	}
	return ""
}

func (s *Steps) newJoining(req *agentv1.RunRequest, e step.Emit, init bool) (*joining, error) {
	j := &joining{
		s: s, e: e, want: req.GetWant(), k3s: req.GetK3S(), token: k3s.NewSecret(string(req.GetToken())),
		init:  init,
		phase: "joining",
		until: time.Now().Add(action.JoinTimeout(req.GetWant())),
	}
	if j.role = roleOf(j.k3s); j.role == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s names no role", req.GetStep().GetId())
	}
	if _, err := k3s.ParseVersion(j.k3s.GetVersion()); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s: %w", req.GetStep().GetId(), err)
	}
	for _, src := range sourcesOf(j.k3s) {
		if strings.HasPrefix(src.from, "http://") {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s: use https, because the file runs as root", src.key)
		}
	}
	if j.init {
		if j.role != k3s.Server || !j.k3s.GetClusterInit() {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s: only a server with cluster-init starts a cluster", req.GetStep().GetId())
		}
		return j, nil
	}
	if j.returns = j.token.IsZero() && j.k3s.GetServerUrl() == ""; j.returns {
		return j, nil
	}
	t, err := k3s.ParseToken(j.token)
	switch {
	case err != nil:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s: %w", req.GetStep().GetId(), err)
	case t.CAHash == "":
		return nil, errdefs.Errorf(errdefs.ErrRefused, "step %s: a short token names no CA, so the guest could not verify the server", req.GetStep().GetId())
	case j.k3s.GetCaHash() != "" && t.CAHash != j.k3s.GetCaHash():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "step %s: the token belongs to another cluster", req.GetStep().GetId())
	case j.k3s.GetServerUrl() == "":
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s names no server to join through", req.GetStep().GetId())
	}
	return j, nil
}

func (j *joining) probe(ctx context.Context) (k3s.Probe, error) {
	res, err := j.sh.Run(ctx, k3s.ProbeScript, nil)
	if err != nil {
		return k3s.Probe{}, err
	}
	p, err := k3s.ParseProbe(res.Stdout)
	if err != nil {
		return p, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return p, nil
}

// ownPath holds, in a guest, the mark under which this product began its join. k3s beside
// that file is ours, k3s without it is not.
const ownPath = "/var/lib/hl/joined-as"

// isMember returns whether the guest is a member already. It refuses a guest that holds
// another k3s than ours.
func (j *joining) isMember(ctx context.Context, p k3s.Probe) (in bool, err error) {
	for _, r := range []struct {
		known  bool
		reason string
	}{
		{p.ServerData.Known, p.ServerData.Reason}, {p.AgentData.Known, p.AgentData.Reason},
		{p.ServerUnit.Known, p.ServerUnit.Reason}, {p.AgentUnit.Known, p.AgentUnit.Reason},
		{p.Version.Known, p.Version.Reason},
	} {
		if !r.known {
			return false, errdefs.Errorf(errdefs.ErrUnavailable, "it is unknown whether it has k3s: %s", r.reason)
		}
	}
	present := p.ServerData.Value || p.AgentData.Value || unitExists(p.ServerUnit.Value) || unitExists(p.AgentUnit.Value)
	res, err := j.sh.Run(ctx, "cat "+ownPath+" 2>/dev/null || :", nil)
	if err != nil {
		return false, err
	}
	word := strings.TrimSpace(string(res.Stdout))
	j.learner = word == j.own()+asLearner
	j.joined = word == j.own()+asMember
	j.began = j.learner || j.joined || word == j.own()
	other := p.AgentUnit.Value
	if j.role == k3s.Agent {
		other = p.ServerUnit.Value
	}
	if present && unitExists(other) {
		if err := j.findOlder(ctx, p, word); err != nil || j.older != "" {
			return false, err
		}
		return false, errdefs.Errorf(errdefs.ErrRefused, "it has k3s in another role than %s; remove that first, which keeps the volumes of its pods: hlctl k3s remove %s",
			j.role, j.want.GetIdentity().GetGuest())
	}
	if !present {
		return false, nil
	}
	was := j.joined
	if !j.began && j.k3s.GetCaHash() != "" {
		got, err := j.caHash(ctx)
		j.began = err == nil && got == j.k3s.GetCaHash()
		was = j.began && word == "" // it joined before it was ours
	}
	if was && !j.init {
		if err := j.follow(ctx, p); err != nil {
			return false, err
		}
	}
	if j.moved || j.joined && !j.init && isStarting(p, j.role) {
		return true, j.awaitReturn(ctx)
	}
	if active(p, j.role) {
		missing, err := j.member(ctx, false)
		switch {
		case errors.Is(err, errdefs.ErrRefused) && j.role == k3s.Agent && j.began && !j.joined:
			return false, nil // an old system disk came back, with an older version
		case err != nil && !errors.Is(err, errdefs.ErrUnavailable):
			return false, err
		case err == nil && missing == "":
			return true, j.checkCluster(ctx)
		}
		if why, known := j.explain(ctx); j.began && known && why.Kind == k3s.FailureRemoved {
			// Its Node was deleted while it ran. k3s says itself that only a restart brings
			// it back, and the install script restarts it, with a server to join through.
			j.e.Progress(j.phase, "it was removed from the cluster while it ran: restarting k3s, so that it joins again")
			return false, nil
		}
	}
	if !j.began {
		if err := j.findOlder(ctx, p, word); err != nil || j.older != "" {
			return false, err
		}
		return false, errdefs.Errorf(errdefs.ErrRefused, "it has an older k3s (%s) from an earlier installation; remove that first, which keeps the volumes of its pods: hlctl k3s remove %s",
			orNone(p.Version.Value), j.want.GetIdentity().GetGuest())
	}
	if active(p, j.role) {
		return j.awaitRecovery(ctx)
	}
	return false, nil
}

// findOlder sets older when the guest holds an older k3s that can be removed without loss:
// there are no server's data, no unit that runs or starts and no pod's volume, its
// uninstall script is there, and this guest's own join did not install it. Anything else
// may be the only copy of a cluster, or somebody's work.
func (j *joining) findOlder(ctx context.Context, p k3s.Probe, word string) error {
	if p.ServerData.Value || active(p, k3s.Server) || active(p, k3s.Agent) || strings.HasPrefix(word, j.want.GetIdentity().GetMark()) {
		return nil
	}
	l, err := leftovers(p)
	if err != nil || len(l.roles) != 1 {
		return err
	}
	for _, state := range []string{p.ServerUnit.Value, p.AgentUnit.Value} {
		if unitExists(state) && state != "failed" {
			return nil
		}
	}
	res, err := j.sh.Run(ctx, k3s.LocalVolumesScript, nil)
	if err != nil {
		return err
	}
	if res.Exit == 0 && len(strings.TrimSpace(string(res.Stdout))) == 0 {
		j.older = l.roles[0]
	}
	return nil
}

// awaitReturn waits for a member whose k3s starts with the data that it has. A server may
// wait for a quorum, and so for other servers that start.
func (j *joining) awaitReturn(ctx context.Context) error {
	j.e.OnlyWaits()
	err := j.awaitMember(ctx, time.Until(j.until))
	if err == nil || ctx.Err() != nil {
		return err
	}
	_ = j.reconnect(ctx)
	if why, known := j.explain(ctx); known {
		return fmt.Errorf("%w\n%w", err, why)
	}
	return err
}

// explain is the reason that k3s has logged, since its latest start, for not being healthy.
func (j *joining) explain(ctx context.Context) (why k3s.Failure, known bool) {
	res, err := j.sh.Run(ctx, k3s.JournalScript(j.role), nil)
	if err != nil || res.Exit != 0 {
		return why, false
	}
	return k3s.ClassifyJournal(string(res.Stdout), j.where())
}

func (j *joining) where() k3s.FailureContext {
	return k3s.FailureContext{Guest: j.want.GetIdentity().GetGuest(), Node: j.want.GetNodeName()}
}

// awaitRecovery gives a member of ours that runs some time to become healthy, as after a
// boot, before it is installed and so restarted again. It never restarts a server with a
// vote: the cluster would lose a voter for a while.
func (j *joining) awaitRecovery(ctx context.Context) (in bool, err error) {
	if voter, _ := j.votes(ctx); voter {
		if err := j.awaitMember(ctx, time.Until(j.until)); !errors.Is(err, errKeepsEnding) {
			return true, err
		}
		return false, nil // its join did not end, and the Spec may be corrected by now
	}
	return j.awaitMember(ctx, min(time.Minute, action.JoinTimeout(j.want)/3)) == nil, ctx.Err()
}

// What is added to the mark: the join was stopped as a learner, or has ended well.
const (
	asLearner = " learner"
	asMember  = " member"
)

// own is the mark at ownPath. Another generation of the guest has another one.
func (j *joining) own() string { return j.want.GetIdentity().GetMark() + " " + string(j.role) }

func orNone(s string) string {
	if s == "" {
		return "no version"
	}
	return s
}

// unitExists returns whether there is a unit. systemctl calls one that does not exist
// inactive or unknown.
func unitExists(state string) bool { return state != "inactive" && state != "unknown" }

func active(p k3s.Probe, r k3s.Role) bool {
	if r == k3s.Agent {
		return p.AgentUnit.Value == "active"
	}
	return p.ServerUnit.Value == "active"
}

// isStarting returns whether the unit is starting. Without a quorum a server does so until
// the others are there.
func isStarting(p k3s.Probe, r k3s.Role) bool {
	if r == k3s.Agent {
		return p.AgentUnit.Value == "activating"
	}
	return p.ServerUnit.Value == "activating"
}

// agentCA is where an agent keeps the cluster's CA.
const agentCA = "/var/lib/rancher/k3s/agent/server-ca.crt"

// caHash is the SHA-256 of the cluster's CA as this member has it.
func (j *joining) caHash(ctx context.Context) (string, error) {
	file := k3s.CACerts
	if j.role == k3s.Agent {
		file = agentCA
	}
	text, err := j.readFile(ctx, file)
	if err != nil {
		return "", err
	}
	return k3s.CAHash(text), nil
}

// readFile reads a file of the guest.
func (j *joining) readFile(ctx context.Context, file string) ([]byte, error) {
	res, err := j.sh.Run(ctx, k3s.ReadFileScript(file), nil)
	if err != nil {
		return nil, err
	}
	if err := res.Check("read " + file); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return res.Stdout, nil
}

// checkCluster refuses a member of another cluster.
func (j *joining) checkCluster(ctx context.Context) error {
	if j.k3s.GetCaHash() == "" {
		return nil
	}
	got, err := j.caHash(ctx)
	if err != nil {
		return err
	}
	if got != j.k3s.GetCaHash() {
		return errdefs.Errorf(errdefs.ErrRefused, "it is a member of another cluster (its CA is %.12s…, that of this cluster %.12s…)", got, j.k3s.GetCaHash())
	}
	return nil
}

// through is where the guest finds the cluster: the address that the servers share if it answers,
// else that of a server.
func (j *joining) through(ctx context.Context) (netip.Addr, error) {
	u, err := url.Parse(j.k3s.GetServerUrl())
	if err != nil {
		return netip.Addr{}, errdefs.Errorf(errdefs.ErrInvalid, "server %q: %w", j.k3s.GetServerUrl(), err)
	}
	server, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return netip.Addr{}, errdefs.Errorf(errdefs.ErrInvalid, "server %q: %w", j.k3s.GetServerUrl(), err)
	}
	if vip, err := netip.ParseAddr(j.k3s.GetVip()); err == nil && j.answersAt(ctx, vip) {
		return vip, nil
	}
	return server, nil
}

// addresses are those that the guest has for itself, in the order of its wanted interfaces.
func (j *joining) addresses(p k3s.Probe) []netip.Addr {
	var has []netip.Addr
	for _, text := range guest.Addresses(j.want, p.Addresses.Value) {
		if a, err := netip.ParseAddr(text); err == nil && text != j.k3s.GetVip() {
			has = append(has, a)
		}
	}
	return has
}

// settings are those of the Spec, and the addresses of the Node that follow from them. A server that is
// a member already keeps its critical ones: only an update changes them, where that is possible.
func (j *joining) settings(p k3s.Probe) (user map[string]any, nodeIPs []netip.Addr, err error) {
	user = map[string]any{}
	if err := yaml.Unmarshal([]byte(j.k3s.GetConfigYaml()), &user); err != nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrInvalid, "k3s.config: %w", err)
	}
	var present map[string]any
	if j.joined && p.ServerData.Value && yaml.Unmarshal([]byte(p.Config.Value), &present) == nil && present != nil {
		k3s.KeepCritical(user, present)
	}
	if nodeIPs, err = k3s.NodeIPs(user, j.addresses(p)); err != nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "%w", err)
	}
	return user, nodeIPs, nil
}

// config is the member's config.yaml.
func (j *joining) config(ctx context.Context, p k3s.Probe) ([]byte, error) {
	c := k3s.Config{Role: j.role, Init: j.init, NodeName: j.want.GetNodeName(), Labels: map[string]string{}, Taints: j.k3s.GetTaints()}
	for _, l := range j.k3s.GetLabels() {
		key, value, _ := strings.Cut(l, "=")
		c.Labels[key] = value
	}
	if !j.init {
		var err error
		if c.Join, err = j.through(ctx); err != nil {
			return nil, err
		}
	}
	var err error
	if c.User, c.NodeIPs, err = j.settings(p); err != nil {
		return nil, err
	}
	// All names are in tls_sans, also those of k3s.config: the same on every server.
	if names := j.k3s.GetTlsSans(); len(names) > 0 {
		c.User["tls-san"] = names
	}
	text, err := k3s.ConfigYAML(c)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	return text, nil
}
