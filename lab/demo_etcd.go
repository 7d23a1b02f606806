package lab

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// cluster probes the etcd of the simulated k3s directly, without using the product.
type cluster struct {
	tls   *tls.Config
	all   []string // endpoints of the three servers, by address
	quiet *zap.Logger
	*clientv3.Client
}

// openCluster takes the certificates out of the first server's files. They are the
// cluster's, so they stay valid when that server is created again.
func (d *demo) openCluster() (*cluster, error) {
	trees, err := d.guestDirs()
	if err != nil {
		return nil, err
	}
	if len(trees) == 0 {
		return nil, errors.New("no guest has files")
	}
	config, err := clientTLS(trees[0], "etcd/server-ca", "etcd/client")
	if err != nil {
		return nil, err
	}

	c := &cluster{tls: config, quiet: zap.NewNop()}
	for i := range serverCount(d.Hosts) {
		c.all = append(c.all, fmt.Sprintf("https://%s:%d", d.guestAddress(i+1), etcdPort))
	}
	c.Client, err = c.dial(c.all...)
	return c, err
}

func (c *cluster) dial(endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: c.tls, Logger: c.quiet, DialTimeout: time.Second})
}

// nodeObject has the fields of a Node that the demo reads.
type nodeObject struct {
	Meta struct {
		UID string `json:"uid"`
	} `json:"metadata"`
	Status struct {
		Info struct {
			Version string `json:"kubeletVersion"`
		} `json:"nodeInfo"`
	} `json:"status"`
}

const (
	nodesPrefix  = "/registry/minions/"
	probeTimeout = 20 * time.Second
)

func (c *cluster) nodes(ctx context.Context) (map[string]nodeObject, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r, err := c.Get(ctx, nodesPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read the nodes: %w", err)
	}

	nodes := map[string]nodeObject{}
	for _, kv := range r.Kvs {
		var n nodeObject
		if err := json.Unmarshal(kv.Value, &n); err != nil {
			return nil, err
		}
		nodes[strings.TrimPrefix(string(kv.Key), nodesPrefix)] = n
	}
	return nodes, nil
}

func (c *cluster) members(ctx context.Context) ([]*etcdserverpb.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r, err := c.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list etcd's members: %w", err)
	}
	return r.Members, nil
}

const (
	// sampleInterval is how often the quorum is checked.
	sampleInterval = 250 * time.Millisecond
	// sampleTimeout bounds one probe of one etcd member.
	sampleTimeout = 2 * time.Second
	// electionTimeout is how long an election may take: the lab's etcd has a long timeout.
	electionTimeout = 20 * time.Second
)

// watchQuorum samples all etcd members except the one at the broken address, until stop is called. stop returns an error if
// the quorum was ever lost: too few voters answered, or reads failed for longer than an election takes.
func (c *cluster) watchQuorum(ctx context.Context, broken string) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var lost error
	var samples int

	wg.Go(func() {
		var others []*clientv3.Client
		for _, e := range c.all {
			if strings.Contains(e, "//"+broken+":") {
				continue
			}
			one, err := c.dial(e)
			if err != nil {
				lost = err
				return
			}
			defer one.Close()
			others = append(others, one)
		}

		read := time.Now()
		for ; ctx.Err() == nil && lost == nil; samples++ {
			ok, err := sampleVoters(ctx, others)
			if ok {
				read = time.Now()
			}
			if err == nil && time.Since(read) > electionTimeout {
				err = fmt.Errorf("etcd could not be read for %s", electionTimeout)
			}
			if err != nil && ctx.Err() == nil {
				lost = fmt.Errorf("etcd lost its quorum: %w", err)
			}

			select {
			case <-ctx.Done():
			case <-time.After(sampleInterval):
			}
		}
	})

	return func() error {
		cancel()
		wg.Wait()
		if lost == nil && samples == 0 {
			return errors.New("the quorum was never checked")
		}
		return lost
	}
}

// sampleVoters counts the other voters that answer. It reports separately whether etcd can be read, because reads fail
// during an election although etcd has its quorum.
func sampleVoters(ctx context.Context, others []*clientv3.Client) (read bool, err error) {
	answered := 0
	voters := 0
	for _, o := range others {
		octx, cancel := context.WithTimeout(ctx, sampleTimeout)
		if _, err := o.Status(octx, o.Endpoints()[0]); err == nil {
			answered++
			if list, err := o.MemberList(octx, clientv3.WithSerializable()); err == nil {
				n := 0
				for _, m := range list.Members {
					if !m.IsLearner {
						n++
					}
				}
				voters = max(voters, n)
			}
		}

		if !read {
			_, err := o.Get(octx, nodesPrefix, clientv3.WithCountOnly(), clientv3.WithPrefix())
			read = err == nil
		}
		cancel()
	}

	if ctx.Err() == nil && (voters == 0 || answered < voters/2+1) {
		return read, fmt.Errorf("%d of %d etcd members respond", answered, voters)
	}
	return read, nil
}
