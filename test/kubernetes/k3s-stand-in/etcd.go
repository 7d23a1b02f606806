//go:build kubernetes

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.uber.org/zap"
)

var etcdTLS = transport.TLSInfo{
	CertFile: tlsDir + "/etcd/client.crt", KeyFile: tlsDir + "/etcd/client.key", TrustedCAFile: tlsDir + "/etcd/server-ca.crt", ClientCertAuth: true,
}

func (c config) peerURL() *url.URL {
	return &url.URL{Scheme: "https", Host: c.Address.String() + ":2380"}
}

// openEtcd starts this server's etcd member, and waits for a quorum. A server without data joins first, or begins a cluster.
func openEtcd(ctx context.Context, c config, ca authority) (*embed.Etcd, error) {
	name, err := readOrCreate(etcdDir+"/name", c.newMemberName())
	err = errors.Join(err, writeFileAtomically(etcdTLS.TrustedCAFile, ca.Cert), ca.issue(tlsDir+"/etcd/client", userSubject("etcd"), "127.0.0.1", c.Address.String()))
	if err != nil {
		return nil, err
	}

	settings := etcdSettings(c, name)
	if c.Server != "" && !exists(etcdDir+"/member/wal") {
		others, err := addLearner(ctx, c)
		if err != nil {
			return nil, fmt.Errorf("ETCD join failed: %w", err)
		}
		settings.InitialCluster += "," + strings.Join(others, ",")
		settings.ClusterState = embed.ClusterStateFlagExisting
	}

	etcd, err := embed.StartEtcd(settings)
	if err != nil {
		return nil, err
	}
	select {
	case <-etcd.Server.ReadyNotify():
		return etcd, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func etcdSettings(c config, name string) *embed.Config {
	client := url.URL{Scheme: "https", Host: c.Address.String() + ":2379"}
	s := embed.NewConfig()
	s.Name = name
	s.Dir = etcdDir

	s.InitialCluster = name + "=" + c.peerURL().String()
	s.ListenPeerUrls = []url.URL{*c.peerURL()}
	s.AdvertisePeerUrls = s.ListenPeerUrls
	s.ListenClientUrls = []url.URL{client, {Scheme: "https", Host: "127.0.0.1:2379"}}
	s.AdvertiseClientUrls = []url.URL{client}
	s.ListenClientHttpUrls = []url.URL{{Scheme: "https", Host: "127.0.0.1:2382"}}
	s.ListenMetricsUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:2381"}}
	s.ClientTLSInfo = etcdTLS
	s.PeerTLSInfo = etcdTLS

	// As in k3s.
	s.TickMs = 500
	s.ElectionMs = 5000
	s.LogLevel = "error"
	return s
}

// addLearner adds this server as a learner, unless an earlier attempt has. It returns the other members as NAME=URL.
func addLearner(ctx context.Context, c config) (others []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	secure, err := etcdTLS.ClientConfig()
	if err != nil {
		return nil, err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"https://" + c.joinHost() + ":2379"}, TLS: secure, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	defer client.Close()

	list, err := client.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	own := []string{c.peerURL().String()}
	for _, m := range list.Members {
		if node, _, ok := strings.CutLast(m.Name, "-"); ok && node == c.Name {
			return nil, errors.New("duplicate node name found, please use a unique name for this node")
		}
		if !slices.Equal(m.PeerURLs, own) {
			others = append(others, m.Name+"="+m.PeerURLs[0])
		}
	}

	if len(others) < len(list.Members) {
		return others, nil
	}
	return others, retry(ctx, "Waiting for other members to finish joining etcd cluster", func() error {
		_, err := client.MemberAddAsLearner(ctx, own)
		return err
	})
}

// promoteLearners promotes every 15 s, as k3s's leader does, until ctx is done.
func promoteLearners(ctx context.Context, etcd *etcdserver.EtcdServer) {
	for pause(ctx, 15*time.Second) {
		for _, m := range etcd.Cluster().Members() {
			if !m.IsLearner || etcd.Leader() != etcd.MemberID() {
				continue
			}
			if _, err := etcd.PromoteMember(ctx, uint64(m.ID)); err != nil {
				log.Printf("promote %s: %v", m.Name, err)
			}
		}
	}
}

// restore makes this server the only etcd member of the cluster in a snapshot, and takes the CA from there.
func restore(ctx context.Context, c config, file string) error {
	if c.Server != "" {
		return errors.New("cannot perform cluster-reset while server URL is set")
	}
	if err := errors.Join(os.RemoveAll(etcdDir), writeFileAtomically(resetFlag, "")); err != nil {
		return err
	}
	name := c.newMemberName()
	peer := c.peerURL().String()
	err := snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: file, Name: name, OutputDataDir: etcdDir, PeerURLs: []string{peer}, InitialCluster: name + "=" + peer,
	})
	if err != nil {
		return err
	}
	if err := writeFileAtomically(etcdDir+"/name", name); err != nil {
		return err
	}

	temporary, err := newAuthority()
	if err != nil {
		return err
	}
	etcd, err := openEtcd(ctx, c, temporary)
	if err != nil {
		return err
	}
	defer etcd.Close()

	stored, err := loadBootstrap(ctx, etcd.Server, c)
	if err != nil {
		return err
	}
	return errors.Join(stored.CA.save(caName), writeFileAtomically(passwdFile, c.passwdText()))
}
