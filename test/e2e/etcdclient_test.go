//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// etcd probes the cluster's etcd directly, without using the product.
type etcd struct {
	l   *lab
	tls *tls.Config
}

// openEtcd takes the cluster's certificates out of the files of a server; they
// stay good when that one is recreated.
func (l *lab) openEtcd(server string) *etcd {
	l.t.Helper()
	dir := l.etcdFiles(server)
	return l.etcdWith(func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			l.t.Fatal(err)
		}
		return text
	})
}

// etcdWith takes the credentials from the files of a server's folder for etcd.
func (l *lab) etcdWith(file func(name string) []byte) *etcd {
	l.t.Helper()
	pair, err := tls.X509KeyPair(file("client.crt"), file("client.key"))
	if err != nil {
		l.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(file("server-ca.crt"))
	return &etcd{l, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}}
}

// clientFor returns a client that asks only the server guest k3s-n.
func (e *etcd) clientFor(n int) *clientv3.Client {
	e.l.t.Helper()
	// After a long outage, gRPC would wait up to two minutes before it connects again.
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 5 * time.Second}
	reconnect.Backoff.MaxDelay = 2 * time.Second

	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{fmt.Sprintf("https://%s.%d:2379", e.l.net, 100+n)}, TLS: e.tls, Logger: zap.NewNop(), DialTimeout: 2 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(reconnect)},
	})
	if err != nil {
		e.l.t.Fatal(err)
	}
	e.l.t.Cleanup(func() { _ = c.Close() })
	return c
}

const nodesPrefix = "/registry/minions/"

// nodeUIDs returns the uids of all Node objects, read through k3s-n.
func (e *etcd) nodeUIDs(c *clientv3.Client) map[string]string {
	e.l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	r, err := c.Get(ctx, nodesPrefix, clientv3.WithPrefix())
	if err != nil {
		e.l.t.Fatal(err)
	}
	uids := map[string]string{}
	for _, kv := range r.Kvs {
		var node struct {
			Metadata struct {
				UID string `json:"uid"`
			} `json:"metadata"`
		}
		if err := json.Unmarshal(kv.Value, &node); err != nil {
			e.l.t.Fatal(err)
		}
		uids[strings.TrimPrefix(string(kv.Key), nodesPrefix)] = node.Metadata.UID
	}
	return uids
}

// quorumSamples is what sampling a cluster saw.
type quorumSamples struct {
	writes       int
	longestPause time.Duration // between two acknowledged writes
	few          string        // when fewer members answered than a quorum takes
}

// watchQuorum writes twice a second through each of the clients, and
// counts which members answer, until the returned function is called.
func watchQuorum(members ...*clientv3.Client) (stop func() quorumSamples) {
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var saw quorumSamples
	lastWrite := time.Now()
	var wg sync.WaitGroup

	for _, c := range members {
		wg.Go(func() {
			for ctx.Err() == nil {
				one, done := context.WithTimeout(ctx, 2*time.Second)
				_, err := c.Put(one, "/sample", "")
				done()
				if err == nil {
					mu.Lock()
					saw.writes++
					saw.longestPause = max(saw.longestPause, time.Since(lastWrite))
					lastWrite = time.Now()
					mu.Unlock()
				}
				select {
				case <-ctx.Done():
				case <-time.After(500 * time.Millisecond):
				}
			}
		})
	}

	wg.Go(func() {
		for misses := 0; ctx.Err() == nil; {
			answered, voters := countVoters(ctx, members)
			// One probe may be late on a busy machine; three in a row are not.
			misses++
			if answered > voters/2 {
				misses = 0
			}
			if misses == 3 && ctx.Err() == nil {
				mu.Lock()
				saw.few = fmt.Sprintf("%d of %d voters answered", answered, voters)
				mu.Unlock()
			}
			select {
			case <-ctx.Done():
			case <-time.After(500 * time.Millisecond):
			}
		}
	})

	return func() quorumSamples {
		cancel()
		wg.Wait()
		return saw
	}
}

// countVoters counts which of the members answer, and how many voters they know of.
func countVoters(ctx context.Context, members []*clientv3.Client) (answered, voters int) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, c := range members {
		wg.Go(func() { // each by itself, since one that is off uses up the time
			// The kernel accepts a connection for a member that runs, however busy the machine is.
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(c.Endpoints()[0], "https://"))
			if err != nil {
				return
			}
			_ = conn.Close()

			list, err := c.MemberList(ctx, clientv3.WithSerializable())
			n := 0
			if err == nil {
				for _, m := range list.Members {
					if !m.IsLearner {
						n++
					}
				}
			}

			mu.Lock()
			defer mu.Unlock()
			answered++
			voters = max(voters, n)
		})
	}
	wg.Wait()
	return answered, voters
}

// mustHaveKeptQuorum wants the members that were watched to have kept their quorum.
func (l *lab) mustHaveKeptQuorum(w quorumSamples) {
	l.t.Helper()
	if w.few != "" {
		l.t.Errorf("%s, want a quorum throughout", w.few)
	}
	if w.writes == 0 {
		l.t.Error("acknowledged writes = 0, want at least 1")
	}
}

// watchQuorumOf is like watchQuorum for the servers k3s-N. The function that it returns ends the watch and checks the result.
func (l *lab) watchQuorumOf(numbers ...int) (check func()) {
	l.t.Helper()
	cluster := l.openEtcd("k3s-1")
	var clients []*clientv3.Client
	for _, n := range numbers {
		clients = append(clients, cluster.clientFor(n))
	}

	stop := sync.OnceValue(watchQuorum(clients...))
	l.t.Cleanup(func() { stop() })
	return func() { l.mustHaveKeptQuorum(stop()) }
}

// putEtcdValue writes a value into the cluster's etcd.
func (l *lab) putEtcdValue(key, value string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	if _, err := l.openEtcd("k3s-1").clientFor(1).Put(ctx, etcdKey(key), value); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) mustHaveEtcdValue(key, want string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	r, err := l.openEtcd("k3s-1").clientFor(1).Get(ctx, etcdKey(key))
	if err != nil {
		l.t.Fatalf("Get: %v\n%v", err, key)
	}
	if len(r.Kvs) != 1 {
		l.t.Fatalf("Kvs = %v, want one\n%v", r.Kvs, key)
	}
	if string(r.Kvs[0].Value) != want {
		l.t.Errorf("Kvs[0].Value = %v, want %v\n%v", string(r.Kvs[0].Value), want, key)
	}
}

const ledgerPrefix = "/ledger/"

// keepWriting writes new keys through each client. The function that it returns stops that, and gives the acknowledged keys.
func keepWriting(clients ...*clientv3.Client) (stop func() []string) {
	ctx, cancel := context.WithCancel(context.Background())
	acknowledged := make([][]string, len(clients))
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("%s%d/%d", ledgerPrefix, i, n)
				one, done := context.WithTimeout(ctx, 2*time.Second)
				if _, err := c.Put(one, key, ""); err == nil {
					acknowledged[i] = append(acknowledged[i], key)
				}
				done()
				select {
				case <-ctx.Done():
				case <-time.After(500 * time.Millisecond):
				}
			}
		})
	}

	return func() []string {
		cancel()
		wg.Wait()
		return slices.Concat(acknowledged...)
	}
}

func (l *lab) mustHaveWrites(c *clientv3.Client, keys []string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	r, err := c.Get(ctx, ledgerPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		l.t.Fatalf("Get: %v", err)
	}
	if len(keys) == 0 {
		l.t.Fatal("list of acknowledged writes is empty, want at least one")
	}

	stored := map[string]bool{}
	for _, kv := range r.Kvs {
		stored[string(kv.Key)] = true
	}
	l.t.Logf("%d writes were acknowledged", len(keys))
	if lost := slices.DeleteFunc(keys, func(key string) bool { return stored[key] }); len(lost) > 0 {
		l.t.Errorf("these are lost: %q", lost)
	}
}

// etcdKey puts a key below /test, unless it is absolute.
func etcdKey(key string) string {
	if strings.HasPrefix(key, "/") {
		return key
	}
	return "/test/" + key
}
