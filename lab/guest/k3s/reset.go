package k3s

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	etcdutl "go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"
)

const (
	resetFlag    = dataDir + "/server/db/reset-flag"
	bootstrapKey = "/bootstrap/"
)

// clusterReset implements "k3s server --cluster-reset": it restores etcd from a snapshot with this server as the only member,
// and exits. The CAs come from the snapshot, which requires the token that was valid when the snapshot was taken.
func (p *process) clusterReset(ctx context.Context) error {
	file := p.cfg.get("cluster-reset-restore-path")
	switch {
	case file == "":
		return errors.New("cluster-reset without a snapshot is not simulated by hl-lab")
	case p.cfg.get("server") != "":
		return errors.New("cannot perform cluster-reset while server URL is set - remove server from configuration before resetting")
	case p.cfg.get("token") == "" && !exists(p.v, tokenFile): // a token-file is not looked at
		return errors.New(tokenFile + " does not exist, please pass --token to complete the restoration")
	case p.cfg.isEnabled("etcd-s3"): // the path is taken for the name of an object in the bucket
		return errors.New("starting kubernetes: preparing server: start managed database: failed to initialize S3 client")
	case exists(p.v, resetFlag):
		return errors.New("starting kubernetes: preparing server: cluster-reset was successfully performed, please remove the cluster-reset flag and start k3s normally, " +
			"if you need to perform another cluster reset, you must first manually delete the " + resetFlag + " file")
	case exists(p.v, "/var/lib/hl-lab-reset-fails"):
		return errors.New("start managed database: no space left on device")
	case !exists(p.v, file):
		return fmt.Errorf("starting kubernetes: preparing server: start managed database: etcd: snapshot path does not exist: %s", file)
	}

	s := &server{process: p}
	text, err := p.cfg.token(p.v)
	if err != nil {
		return err
	}
	if text == "" {
		b, err := p.v.ReadFile(tokenFile)
		if err != nil {
			return err
		}
		text = string(bytes.TrimSpace(b))
	}
	t, err := parseToken(text)
	if err != nil {
		return err
	}
	s.pass = t.pass

	if err := errors.Join(makeCAs(p.v), p.signEtcdCerts()); err != nil {
		return err
	}
	name, err := p.restoreEtcd(file)
	if err != nil {
		return fmt.Errorf("starting kubernetes: preparing server: start managed database: %w", err)
	}
	// Like k3s, this writes the flag before etcd starts, and so before the token is tried.
	if err := errors.Join(p.v.Put(nameFile, []byte(name), 0o600), p.v.Put(resetFlag, nil, 0o600)); err != nil {
		return err
	}

	if s.etcd, err = p.startEtcd(ctx, name, ""); err != nil {
		return err
	}
	defer s.etcd.Close()
	if s.client, err = etcdClient(p.v, clientURL(p.addr)); err != nil {
		return err
	}
	defer s.client.Close()

	if err := s.loadBootstrap(ctx); err != nil {
		return err
	}
	if err := errors.Join(s.writeTokens(), s.writePasswd()); err != nil {
		return err
	}
	p.logf("fatal", "Managed etcd cluster membership has been reset, restart without --cluster-reset flag now. Backup and delete ${datadir}/server/db on each peer etcd server and rejoin the nodes")
	return nil
}

// restoreEtcd makes etcd's data of a snapshot, and moves those that are there aside. Like k3s, it names no cluster
// token, so every restore at one address gives the same ids of cluster and member.
func (p *process) restoreEtcd(file string) (name string, err error) {
	if exists(p.v, etcdDir) {
		old := fmt.Sprintf("%s-old-%d", etcdDir, time.Now().Unix())
		if err := p.v.Rename(etcdDir, old); err != nil {
			return "", err
		}
		p.info("Pre-restore etcd database moved to %s", old)
	}
	if err := p.v.MkdirAll(dataDir+"/server/db", 0o700); err != nil {
		return "", err
	}

	from, err1 := p.v.Tree().HostPath(file)
	to, err2 := p.v.Tree().HostPath(etcdDir)
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}

	smallLogs()
	name = p.name + "-" + randomHex(4)
	return name, etcdutl.NewV3(zap.NewNop()).Restore(etcdutl.RestoreConfig{
		SnapshotPath: from, Name: name, OutputDataDir: to, PeerURLs: []string{peerURL(p.addr)}, InitialCluster: name + "=" + peerURL(p.addr),
	})
}

// afterReset runs at the first start after a reset, when this Node's stored password belongs to an earlier machine.
func (s *server) afterReset(ctx context.Context) error {
	if !exists(s.v, resetFlag) {
		return nil
	}
	if err := s.store().dropSecret(ctx, "kube-system", passwordSecret(s.name)); err != nil && !errors.Is(err, errMissing) {
		return err
	}
	return errors.Join(s.store().restoreLeases(ctx), s.v.Remove(resetFlag))
}

func (s *server) bootstrapKey() string { return bootstrapKey + hashCA([]byte(s.pass))[:12] }

// saveBootstrap keeps the authorities and the passwords in etcd, under a name that only the token tells. k3s encrypts them too.
// It does not replace a copy that exists.
func (s *server) saveBootstrap(ctx context.Context) error {
	data := map[string][]byte{passwdEntry: s.passwdText(), passwdTimeEntry: []byte(time.Now().Format(time.RFC3339Nano))}
	for name, file := range caFiles {
		b, err := s.v.ReadFile(file)
		if err != nil {
			return err
		}
		data[name] = b
	}
	_, err := putAtRevision(ctx, s.client, s.bootstrapKey(), 0, data)
	return err
}

// loadBootstrap writes the authorities that are in etcd to their files.
func (s *server) loadBootstrap(ctx context.Context) error {
	data, err := getObject[map[string][]byte](ctx, s.client, s.bootstrapKey())
	if errors.Is(err, errMissing) {
		return errOtherToken
	}
	if err != nil {
		return err
	}

	for name, file := range caFiles {
		if err := s.v.Put(file, data[name], 0o600); err != nil {
			return err
		}
	}
	return nil
}
