package lab

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/guest/system"
)

// treesOn returns the folders that hold the files of a host's system disks whose names match a pattern.
func (l *Lab) treesOn(host, pattern string) ([]string, error) {
	var list []string
	for _, where := range []string{"var/lib/vz/images/*", "dev/zvol/*/*", "dev/*"} {
		found, err := filepath.Glob(filepath.Join(l.hostRoot(host), where, pattern+".fs"))
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			if exists(filepath.Join(f, "etc/hostname")) {
				list = append(list, f)
			}
		}
	}
	return list, nil
}

// clientTLS reads a CA and a client's key pair from the files of a server.
func clientTLS(tree, ca, client string) (*tls.Config, error) {
	dir := filepath.Join(tree, "var/lib/rancher/k3s/server/tls")
	root, err := os.ReadFile(filepath.Join(dir, ca+".crt"))
	if err != nil {
		return nil, err
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, client+".crt"), filepath.Join(dir, client+".key"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, nil
}

// k3sServer is a guest in which a k3s server answers.
type k3sServer struct{ name, address, tree string }

// k3sServers returns the servers that answer. The guest of that name comes first, if it is one of them.
func (l *Lab) k3sServers(guest string) ([]k3sServer, error) {
	if _, _, err := l.findGuest(guest); err != nil {
		return nil, err
	}

	var all []k3sServer
	for _, host := range l.HostNames() {
		guests, err := guestsIn(l.confDir(host))
		if err != nil {
			return nil, err
		}
		for _, g := range guests {
			address, _ := l.addressOf(host, g.vmid)
			trees, _ := l.treesOn(host, fmt.Sprintf("vm-%d-*", g.vmid))
			if address == "" || len(trees) == 0 || probePortMode(address, etcdPort) != system.WireOpen {
				continue
			}
			at := len(all)
			if g.name == guest {
				at = 0
			}
			all = slices.Insert(all, at, k3sServer{g.name, address, trees[0]})
		}
	}

	if len(all) == 0 {
		return nil, errors.New("no k3s server with a fixed address answers")
	}
	return all, nil
}

func (s k3sServer) etcdURL() string { return fmt.Sprintf("https://%s:%d", s.address, etcdPort) }

// withEtcd calls do with a client of the server's etcd.
func (s k3sServer) withEtcd(do func(context.Context, *clientv3.Client) error) error {
	config, err := clientTLS(s.tree, "etcd/server-ca", "etcd/client")
	if err != nil {
		return err
	}
	c, err := (&cluster{tls: config, quiet: zap.NewNop()}).dial(s.etcdURL())
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	return do(ctx, c)
}

// The fault etcd-full writes at most 16 MiB. That reaches a small quota in the Spec. Under a larger one, the fault
// raises the alarm itself.
const (
	ballastKey    = "/registry/ballast/"
	ballastBytes  = 256 << 10 // of one write
	ballastValue  = 16 << 10
	ballastWrites = 64
)

func (l *Lab) faultEtcdFull(target string, values []string) error {
	inUse := slices.Equal(values, []string{"data"})
	off, err := parseOff(values)
	if err != nil && !inUse {
		return fmt.Errorf("takes no value but data or off, got %q", values)
	}

	servers, err := l.k3sServers(target)
	if err != nil {
		return err
	}
	return servers[0].withEtcd(func(ctx context.Context, c *clientv3.Client) error {
		if off {
			return emptyEtcd(ctx, c, servers)
		}
		return fillEtcd(ctx, c, servers, inUse)
	})
}

// fillEtcd writes until etcd is full: history, or data that stays in use.
func fillEtcd(ctx context.Context, c *clientv3.Client, servers []k3sServer, inUse bool) error {
	st, err := c.Status(ctx, servers[0].etcdURL())
	if err != nil {
		return err
	}

	for i := range ballastWrites {
		_, err := c.Txn(ctx).Then(ballastOps(i, inUse)...).Commit()
		if err == nil {
			continue
		}
		if !errors.Is(err, rpctypes.ErrNoSpace) {
			return err
		}
		if !inUse {
			break
		}

		// Free pages count against the quota too. Only a defragmentation shows how much of the file is data.
		if err := shrinkEtcd(ctx, c, servers); err != nil {
			return err
		}
		if st, err = c.Status(ctx, servers[0].etcdURL()); err != nil {
			return err
		}
		if st.DbSizeInUse >= st.DbSizeQuota/8*7 {
			break
		}
	}

	_, err = etcdserverpb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, &etcdserverpb.AlarmRequest{
		Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: st.Header.GetMemberId(), Alarm: etcdserverpb.AlarmType_NOSPACE,
	})
	return err
}

// ballastOps returns the i-th write: the same keys again, or new ones if the data is to stay in use. The values are small,
// because each commit copies the last four. Large ones would fill a small quota right after a defragmentation.
func ballastOps(i int, inUse bool) (puts []clientv3.Op) {
	prefix := ballastKey
	if inUse {
		prefix += fmt.Sprint(i, "/")
	}
	for k := range ballastBytes / ballastValue {
		puts = append(puts, clientv3.OpPut(prefix+fmt.Sprint(k), strings.Repeat("x", ballastValue)))
	}
	return puts
}

func emptyEtcd(ctx context.Context, c *clientv3.Client, servers []k3sServer) error {
	if _, err := c.Delete(ctx, ballastKey, clientv3.WithPrefix()); err != nil {
		return err
	}
	return shrinkEtcd(ctx, c, servers)
}

// shrinkEtcd drops etcd's history, defragments all members, and ends the alarm.
func shrinkEtcd(ctx context.Context, c *clientv3.Client, servers []k3sServer) error {
	resp, err := c.Get(ctx, ballastKey, clientv3.WithCountOnly())
	if err != nil {
		return err
	}

	for _, s := range servers {
		err := s.withEtcd(func(ctx context.Context, c *clientv3.Client) error {
			if _, err := c.Compact(ctx, resp.Header.GetRevision(), clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
				return err
			}
			_, err := c.Defragment(ctx, s.etcdURL())
			return err
		})
		if err != nil {
			return err
		}
	}

	_, err = c.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	return err
}

func (l *Lab) faultEtcdSlow(target string, values []string) error {
	took := cmp.Or(strings.Join(values, " "), "2s")
	if d, err := time.ParseDuration(took); took != "off" && (err != nil || d <= 0) {
		return fmt.Errorf("takes a DURATION, as 800ms, or off, got %q", values)
	}

	host, vmid, err := l.findGuest(target)
	if err != nil {
		return err
	}
	trees, err := l.treesOn(host, fmt.Sprintf("vm-%d-*", vmid))
	if err != nil || len(trees) == 0 {
		return cmp.Or(err, errors.New("it has never booted"))
	}

	file := filepath.Join(trees[0], k3s.SlowDiskFile)
	if took == "off" {
		return os.RemoveAll(file)
	}
	return os.WriteFile(file, []byte(took+"\n"), 0o600)
}

func (l *Lab) faultVIPUnreachable(target string, off bool) error {
	servers, err := l.k3sServers(target)
	if err != nil {
		return err
	}

	if off {
		for _, s := range servers {
			if err := os.RemoveAll(filepath.Join(s.tree, k3s.UnreachableVIPFile)); err != nil {
				return err
			}
		}
		return nil
	}

	return servers[0].withEtcd(func(ctx context.Context, c *clientv3.Client) error {
		resp, err := c.Get(ctx, k3s.VIPLeaseKey)
		if err != nil {
			return err
		}
		for _, kv := range resp.Kvs {
			var lease struct {
				Holder string `json:"holderIdentity"`
			}
			if err := json.Unmarshal(kv.Value, &lease); err != nil {
				return err
			}
			if i := slices.IndexFunc(servers, func(s k3sServer) bool { return s.name == lease.Holder }); i >= 0 {
				return os.WriteFile(filepath.Join(servers[i].tree, k3s.UnreachableVIPFile), nil, 0o600)
			}
		}
		return errors.New("no server holds a shared address; set k3s.endpoint.vip in the Spec, then: hlctl apply")
	})
}

func (l *Lab) faultNodeCordon(target string, off bool) error {
	servers, err := l.k3sServers(target)
	if err != nil {
		return err
	}
	config, err := clientTLS(servers[0].tree, "server-ca", "client-admin")
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	url := fmt.Sprintf("https://%s:6443/api/v1/nodes/%s?fieldManager=kubectl", servers[0].address, target)
	patch := fmt.Sprintf(`{"spec":{"unschedulable":%t}}`, !off)
	req, err := http.NewRequestWithContext(ctx, http.MethodPatch, url, strings.NewReader(patch))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/merge-patch+json")

	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		said, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s: %s", resp.Status, said)
	}
	return nil
}
