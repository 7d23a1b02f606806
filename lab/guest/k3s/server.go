package k3s

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/guest/system"
)

const (
	tokenFile  = dataDir + "/server/token"
	passwdFile = dataDir + "/server/cred/passwd"
)

// server is a running "k3s server".
type server struct {
	*process
	pass      string // of the cluster's token
	agentPass string // of the agents' token
	caPEM     []byte // server CA
	etcd      *etcdMember
	client    *clientv3.Client
	outage    outage
	started   time.Time // when the API became ready

	mu    sync.Mutex  // guards podListsFile
	ready atomic.Bool // the API may be used
	hung  atomic.Bool // the API no longer answers
}

// serve runs a k3s server. It returns nil when ctx is cancelled.
func (p *process) serve(ctx context.Context) error {
	s := &server{process: p}
	if err := p.setDataAside(); err != nil {
		return err
	}
	initial, err := s.prepare(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(p.signEtcdCerts(), s.signServerCerts()); err != nil {
		return err
	}

	p.o.Wait(ctx, "k3s start", ms(p.o.Settings().K3sStartMs))
	api, failed, err := s.listen(ctx)
	if err != nil {
		return err
	}
	defer api.Close()

	name, err := p.memberName()
	if err != nil {
		return err
	}
	members := ""
	if initial != nil {
		if members, err = p.joinAsLearner(ctx, initial, name); err != nil {
			return fmt.Errorf("ETCD join failed: %w", err)
		}
	}
	if s.etcd, err = p.startEtcd(ctx, name, members); err != nil {
		return err
	}
	defer s.etcd.Close()

	stopMetrics, err := p.serveMetrics(ctx)
	if err != nil {
		return err
	}
	defer stopMetrics()
	if err := errors.Join(s.waitForPromotion(ctx), s.waitForPeerAddress(ctx)); err != nil {
		return err
	}

	if s.client, err = etcdClient(p.v, p.storeURL()); err != nil {
		return err
	}
	defer s.client.Close()
	if err := errors.Join(s.freeSpace(ctx), s.checkToken(ctx), s.checkPeerVersions(ctx)); err != nil {
		return err
	}

	run, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { p.manageLearners(run, s.etcd.Etcd, s.client) })
	wg.Go(func() { p.followPartition(run, s.etcd.Etcd) })
	wg.Go(func() { p.runControllers(run, s.client) })
	err = errors.Join(
		s.writeKubeconfig(),
		unlessFull(s.store().createInitialObjects(ctx)),
		unlessFull(s.saveBootstrap(ctx)),
		s.afterReset(ctx),
		s.startFlannel(),
	)
	if err != nil {
		return err
	}

	s.started = time.Now()
	s.ready.Store(true)
	wg.Go(func() { s.runDeployments(run) })
	wg.Go(func() { (&deployer{server: s, done: map[string]string{}}).run(run) })
	wg.Go(func() { s.serveVirtualIP(run, api) })
	p.info("Running kube-apiserver --advertise-address=%s", p.addr)

	exited := make(chan error, 1)
	wg.Go(func() {
		token := secret{hash: hashCA(s.caPEM), user: "node", pass: s.agentPass}
		k := &kubelet{process: p, member: name, servers: []string{p.addr}, token: token, own: true}
		if s.sqlite {
			k.member = ""
		}

		ready := func() {
			p.info("k3s is up and running")
			system.Notify(ctx)
		}
		if err := k.run(run, ready); err != nil && run.Err() == nil {
			exited <- err
		}
	})

	select {
	case <-ctx.Done():
		p.info("Shutdown request received")
		s.ready.Store(false)
		return nil
	case err := <-failed:
		return err
	case err := <-exited:
		return err
	case err := <-s.etcd.Err():
		if !s.etcd.wasRemoved() {
			return err
		}
	case <-s.etcd.Server.StopNotify():
	}

	// k3s does not exit here. It logs that it needs a restart, and its API hangs.
	p.markRemoved()
	s.hung.Store(true)
	s.etcd.Close()
	<-ctx.Done()
	return nil
}

// waitForPromotion waits until a learner has been promoted: k3s does not start its API on
// a learner.
func (s *server) waitForPromotion(ctx context.Context) error {
	start := time.Now()
	learner, member := s.learnerState()
	if member && !learner {
		return nil
	}

	s.info("Waiting for this server to be promoted from learner to voting member")
	for learner {
		if !member || s.etcd.wasRemoved() {
			s.markRemoved()
			return errors.New("etcdserver: server stopped")
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
		learner, member = s.learnerState()
	}
	s.o.LogWait("learner promotion", start)
	return nil
}

// waitForPeerAddress waits until etcd has this server's address. k3s tests that for ever before it goes on,
// and etcd keeps the address with which a member was added.
func (s *server) waitForPeerAddress(ctx context.Context) error {
	for {
		m := s.etcd.Server.Cluster().Member(s.etcd.Server.MemberID())
		if m == nil || s.sqlite || slices.Contains(m.PeerURLs, peerURL(s.addr)) {
			return nil
		}
		s.info("Failed to test data store connection: this server is a not a member of the etcd cluster. Found [%s=%s], expect: %[1]s=%[3]s",
			m.Name, strings.Join(m.PeerURLs, ","), peerURL(s.addr))
		if !sleep.For(ctx, ms(max(s.o.Settings().RetryMs, 50))) {
			return ctx.Err()
		}
	}
}

// learnerState reports whether this etcd has no vote, and whether it is a member at all:
// etcd's own IsLearner panics once the member was removed.
func (s *server) learnerState() (learner, member bool) {
	m := s.etcd.Server.Cluster().Member(s.etcd.Server.MemberID())
	return m == nil || m.IsLearner, m != nil
}

// prepare determines whether this server is a returning etcd member, the first server of a new cluster, or a joining server.
// For a joining server, it returns the cluster's etcd endpoints.
func (s *server) prepare(ctx context.Context) ([]string, error) {
	text, err := s.cfg.token(s.v)
	if err != nil {
		return nil, err
	}
	if err := s.chooseDatastore(); err != nil {
		return nil, err
	}

	if s.sqlite && exists(s.v, sqliteLog) {
		return nil, s.prepareReturningServer(text)
	}
	if isEtcdMember(s.v) {
		s.info("Managed etcd cluster bootstrap already complete and initialized")
		return nil, s.prepareReturningServer(text)
	}
	if url := s.cfg.get("server"); url != "" {
		return s.bootstrap(ctx, url, text)
	}
	return nil, s.prepareFirstServer(text)
}

// A server on SQLite keeps its objects in an etcd that only it can reach. That etcd's folder has the name of SQLite's
// log, so a copy of the database without the log loses data, as on a real system.
const (
	sqliteFile = dataDir + "/server/db/state.db"
	sqliteLog  = sqliteFile + "-wal"
)

// chooseDatastore finds out whether the server uses SQLite, and converts that to etcd with cluster-init.
func (s *server) chooseDatastore() error {
	switch has := exists(s.v, sqliteFile); {
	case isEtcdMember(s.v): // even the data of an earlier attempt wins
	case has && s.cfg.isEnabled("cluster-init"):
		s.info("Migrating content from sqlite to etcd")
		return errors.Join(s.v.RemoveAll(etcdDir), s.v.Rename(sqliteLog, etcdDir), s.v.Rename(sqliteFile, sqliteFile+".migrated"))
	case has, !s.cfg.isEnabled("cluster-init") && s.cfg.get("server") == "":
		s.sqlite = true
		return s.v.Put(sqliteFile, nil, 0o600)
	}
	return nil
}

// storeDir returns the folder of the etcd that has the server's objects.
func (p *process) storeDir() string {
	if p.sqlite {
		return sqliteLog
	}
	return etcdDir
}

// storeURL returns the address of that etcd.
func (p *process) storeURL() string {
	if p.sqlite {
		return innerURL(p.addr)[0].String()
	}
	return clientURL(p.addr)
}

// prepareReturningServer prepares a server that was in the cluster before. checkToken tries its token later.
func (s *server) prepareReturningServer(text string) error {
	last, _ := s.v.ReadFile(tokenFile) // parseToken refuses an empty token
	t, err := parseToken(cmp.Or(text, strings.TrimSpace(string(last))))
	if err != nil {
		return err
	}
	s.pass = t.pass
	return s.readCredentials()
}

// readCredentials reads the server CA, and the password for agents from the settings.
func (s *server) readCredentials() error {
	forAgents, err := s.cfg.secret(s.v, "agent-token")
	if err != nil {
		return err
	}
	s.agentPass = cmp.Or(forAgents, s.pass)
	s.caPEM, err = s.v.ReadFile(caFiles["ServerCA"])
	return err
}

// prepareFirstServer makes a new cluster's authorities and token.
func (s *server) prepareFirstServer(text string) error {
	s.pass = text
	if text == "" {
		s.pass = randomHex(16)
	} else if t, err := parseToken(text); err != nil || t.hash != "" {
		return errors.New("starting kubernetes: preparing server: " + errTokenFormat.Error())
	}
	if err := makeCAs(s.v); err != nil {
		return err
	}
	return s.writeTokens()
}

func (s *server) writeTokens() error {
	if err := s.readCredentials(); err != nil {
		return err
	}

	link := dataDir + "/server/node-token"
	if err := s.v.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(
		s.v.Put(tokenFile, []byte(formatToken(s.caPEM, "server", s.pass)+"\n"), 0o600),
		s.writeAgentToken(),
		s.v.Symlink(tokenFile, link),
	)
}

// writeAgentToken writes the token for agents, which is a link to that for servers unless one is set.
func (s *server) writeAgentToken() error {
	const file = dataDir + "/server/agent-token"
	if err := s.v.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if s.agentPass == s.pass {
		return s.v.Symlink(tokenFile, file)
	}
	return s.v.Put(file, []byte(formatToken(s.caPEM, "node", s.agentPass)+"\n"), 0o600)
}

// bootstrap fetches the cluster's authorities from a server of it.
func (s *server) bootstrap(ctx context.Context, url, text string) ([]string, error) {
	wrap := func(err error) error { return fmt.Errorf("starting kubernetes: preparing server: %w", err) }
	if text == "" {
		return nil, wrap(errors.New("--token is required"))
	}
	t, err := parseToken(text)
	if err != nil {
		return nil, wrap(err)
	}
	if t.user == "" {
		t.user = "server"
	}

	c, err := s.connect(ctx, url, t)
	if err != nil {
		return nil, wrap(fmt.Errorf("failed to get CA certs: %w", err))
	}
	var data map[string][]byte
	if err := c.getJSON(ctx, "/v1-k3s/server-bootstrap", &data); err != nil {
		return nil, wrap(err)
	}

	var stale []string
	for _, name := range slices.Sorted(maps.Keys(caFiles)) {
		if len(data[name]) == 0 {
			return nil, wrap(fmt.Errorf("bootstrap data holds no %s", name))
		}
		if old, err := s.v.ReadFile(caFiles[name]); err == nil && string(old) != string(data[name]) {
			stale = append(stale, caFiles[name])
		}
	}
	if len(stale) > 0 {
		return nil, wrap(fmt.Errorf("%s newer than datastore and could cause a cluster outage. Remove the file(s) from disk and restart to be recreated from datastore", strings.Join(stale, ", ")))
	}

	for name, file := range caFiles {
		mode := fs.FileMode(0o644)
		if strings.HasSuffix(file, ".key") {
			mode = 0o600
		}
		if err := s.v.Put(file, data[name], mode); err != nil {
			return nil, err
		}
	}

	s.pass = t.pass
	if err := s.writeTokens(); err != nil {
		return nil, err
	}
	if err := s.checkCriticalSettings(ctx, c); err != nil {
		return nil, wrap(err)
	}

	var info struct {
		Members []struct {
			ClientURLs []string `json:"clientURLs"`
			IsLearner  bool     `json:"isLearner"`
		} `json:"members"`
	}
	if err := c.getJSON(ctx, "/db/info", &info); err != nil {
		return nil, wrap(err)
	}

	endpoints := []string{}
	for _, m := range info.Members {
		if !m.IsLearner {
			endpoints = append(endpoints, m.ClientURLs...)
		}
	}
	if len(endpoints) == 0 {
		return nil, wrap(errors.New("the cluster names no etcd endpoints"))
	}
	return endpoints, nil
}

// critical are the settings that must be the same on all servers.
var critical = []string{
	"cluster-cidr", "service-cidr", "cluster-dns", "cluster-domain", "flannel-backend", "egress-selector-mode", "secrets-encryption",
	"disable-cloud-controller", "disable-helm-controller", "disable-network-policy", "disable-kube-proxy", "embedded-registry",
}

func (p *process) criticalSettings() map[string]string {
	all := map[string]string{}
	for _, key := range critical {
		all[key] = strings.Join(p.cfg.list(key), ",")
	}
	return all
}

// checkCriticalSettings refuses to join servers that have other critical settings.
func (s *server) checkCriticalSettings(ctx context.Context, c *conn) error {
	var theirs struct{ Critical map[string]string }
	if err := c.getJSON(ctx, "/v1-k3s/config", &theirs); err != nil {
		return err
	}

	same := true
	for key, value := range s.criticalSettings() {
		if theirs.Critical[key] != value {
			s.logf("warning", "critical configuration mismatched: %s", key)
			same = false
		}
	}
	if !same {
		return errors.New("failed to validate server configuration: critical configuration value mismatch between servers")
	}
	return nil
}

// signServerCerts signs the certificates of the API and of its administrator.
func (s *server) signServerCerts() error {
	names := append([]string{
		"127.0.0.1", "localhost", s.addr, s.name, "10.43.0.1", "kubernetes", "kubernetes.default", "kubernetes.default.svc",
		"kubernetes.default.svc.cluster.local",
	}, s.cfg.list("tls-san")...)
	return errors.Join(
		ensureLeafCert(s.v, "ServerCA", tlsDir+"/serving-kube-apiserver", "kube-apiserver", nil, names),
		ensureLeafCert(s.v, "ClientCA", tlsDir+"/client-admin", "system:admin", []string{"system:masters"}, nil),
	)
}

// writeKubeconfig writes /etc/rancher/k3s/k3s.yaml.
func (s *server) writeKubeconfig() error {
	cert, err1 := s.v.ReadFile(tlsDir + "/client-admin.crt")
	key, err2 := s.v.ReadFile(tlsDir + "/client-admin.key")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}

	b64 := base64.StdEncoding.EncodeToString
	text := fmt.Sprintf(`apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: %s
    server: https://127.0.0.1:%d
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
preferences: {}
users:
- name: default
  user:
    client-certificate-data: %s
    client-key-data: %s
`, b64(s.caPEM), portAPI, b64(cert), b64(key))

	mode := fs.FileMode(0o600)
	if m := s.cfg.get("write-kubeconfig-mode"); m != "" {
		n, err := strconv.ParseUint(m, 8, 32)
		if err != nil {
			return fmt.Errorf("write-kubeconfig-mode %q: %w", m, err)
		}
		mode = fs.FileMode(n & 0o777)
	}
	return s.v.Put(kubeconfigFile, []byte(text), mode)
}

// store returns the objects' store of a server that is ready.
func (s *server) store() *store { return &store{c: s.client} }

// memberInfo sends the answer to /db/info.
func (s *server) memberInfo(w http.ResponseWriter, r *http.Request) {
	list, err := s.client.MemberList(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}

	type member struct {
		ID         string   `json:"ID"`
		Name       string   `json:"name"`
		PeerURLs   []string `json:"peerURLs"`
		ClientURLs []string `json:"clientURLs"`
		IsLearner  bool     `json:"isLearner"`
	}
	out := []member{}
	for _, m := range list.Members {
		out = append(out, member{strconv.FormatUint(m.ID, 16), m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner})
	}

	replyJSON(w, map[string]any{"members": out})
}

// lastPathSegment returns the last part of a request's path.
func lastPathSegment(r *http.Request) string { return path.Base(r.URL.Path) }
