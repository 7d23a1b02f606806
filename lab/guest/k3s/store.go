package k3s

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/scrypt"
)

// store is the cluster's objects in its etcd.
type store struct{ c *clientv3.Client }

const (
	nodesKey   = "/registry/minions/"
	secretsKey = "/registry/secrets/"
	leasesKey  = "/registry/leases/kube-node-lease/"
	spacesKey  = "/registry/namespaces/"
	leaderKey  = "/registry/leases/kube-system/k3s"
)

var (
	errMissing  = errors.New("not found")
	errExists   = errors.New("already exists")
	errConflict = errors.New("the object has been modified; please apply your changes to the latest version and try again")
)

func formatRevision(rev int64) string { return strconv.FormatInt(rev, 10) }

// decodeStored decodes a value of etcd. An apiObject gets the revision as its resourceVersion.
func decodeStored[T any](value []byte, rev int64) (T, error) {
	object, err := decode[T](value)
	if o, ok := any(&object).(apiObject); ok {
		o.metadata().Version = formatRevision(rev)
	}
	return object, err
}

// getObject returns the object at a key, or errMissing.
func getObject[T any](ctx context.Context, c *clientv3.Client, key string) (object T, err error) {
	r, err := c.Get(ctx, key)
	if err != nil {
		return object, err
	}
	if len(r.Kvs) == 0 {
		return object, errMissing
	}
	return decodeStored[T](r.Kvs[0].Value, r.Kvs[0].ModRevision)
}

// listObjects returns the objects whose keys have a prefix, and etcd's revision.
func listObjects[T any](ctx context.Context, c *clientv3.Client, prefix string) ([]T, int64, error) {
	r, err := c.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, 0, err
	}

	objects := []T{}
	for _, kv := range r.Kvs {
		object, err := decodeStored[T](kv.Value, kv.ModRevision)
		if err != nil {
			return nil, 0, fmt.Errorf("%s: %w", kv.Key, err)
		}
		objects = append(objects, object)
	}
	return objects, r.Header.Revision, nil
}

func (s *store) nodes(ctx context.Context) ([]node, int64, error) {
	return listObjects[node](ctx, s.c, nodesKey)
}

func (s *store) node(ctx context.Context, name string) (node, error) {
	return getObject[node](ctx, s.c, nodesKey+name)
}

// putNode writes a node that was read at its Version; "" means that it must not
// be there yet.
func (s *store) putNode(ctx context.Context, n node) (node, error) {
	key := nodesKey + n.Meta.Name
	rev := int64(0)
	if n.Meta.Version != "" {
		var err error
		if rev, err = strconv.ParseInt(n.Meta.Version, 10, 64); err != nil {
			return n, err
		}
	} else {
		n.Meta.assignIdentity(time.Now())
	}

	n.Meta.Version = ""
	r, err := putAtRevision(ctx, s.c, key, rev, n)
	switch {
	case err != nil:
		return n, err
	case !r.Succeeded && rev == 0:
		return n, errExists
	case !r.Succeeded:
		return n, errConflict
	}
	n.Meta.Version = formatRevision(r.Header.Revision)
	return n, nil
}

// putAtRevision writes an object as JSON, only if its key was last changed at rev. With 0, the key must not exist.
func putAtRevision(ctx context.Context, c *clientv3.Client, key string, rev int64, object any) (*clientv3.TxnResponse, error) {
	value, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}

	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", rev)
	return c.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, string(value))).Commit()
}

// changeNode applies a change to the newest version of a Node, and retries on conflict.
func (s *store) changeNode(ctx context.Context, name string, fn func(*node) error) (node, error) {
	for {
		n, err := s.node(ctx, name)
		if err != nil {
			return n, err
		}
		if err := fn(&n); err != nil {
			return n, err
		}
		if n, err = s.putNode(ctx, n); !errors.Is(err, errConflict) {
			return n, err
		}
	}
}

// dropNode deletes a Node and its lease.
func (s *store) dropNode(ctx context.Context, name string) error {
	_, err := s.c.Txn(ctx).Then(clientv3.OpDelete(nodesKey+name), clientv3.OpDelete(leasesKey+name)).Commit()
	return err
}

func (s *store) leases(ctx context.Context) (map[string]*lease, error) {
	r, err := s.c.Get(ctx, leasesKey, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	out := map[string]*lease{}
	for _, kv := range r.Kvs {
		l, err := decode[lease](kv.Value)
		if err != nil {
			return nil, err
		}
		out[strings.TrimPrefix(string(kv.Key), leasesKey)] = &l
	}
	return out, nil
}

// renewLease notes a heartbeat.
func (s *store) renewLease(ctx context.Context, name string, grace time.Duration) error {
	r, err := s.c.Get(ctx, leasesKey+name)
	if err != nil {
		return err
	}

	now := time.Now().UTC() // after the read, which waits for an election
	l := lease{Renew: now, Since: now}
	if len(r.Kvs) > 0 {
		if old, err := decode[lease](r.Kvs[0].Value); err == nil && now.Sub(old.Renew) <= grace {
			l.Since = old.Since
		}
	}
	b, err := json.Marshal(l)
	if err != nil {
		return err
	}

	// A write that went to a dead leader gets no answer, and must not hold up the next heartbeat.
	ctx, cancel := context.WithTimeout(ctx, grace/2)
	defer cancel()
	_, err = s.c.Put(ctx, leasesKey+name, string(b))
	return err
}

func (s *store) dropSecret(ctx context.Context, namespace, name string) error {
	r, err := s.c.Delete(ctx, secretsKey+namespace+"/"+name)
	if err == nil && r.Deleted == 0 {
		err = errMissing
	}
	return err
}

// namespaceObject is a Namespace.
type namespaceObject struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Meta       meta   `json:"metadata"`
	Spec       any    `json:"spec,omitempty"` // only of a DaemonSet
}

// createInitialObjects makes what every cluster has from its first moment on.
func (s *store) createInitialObjects(ctx context.Context) error {
	n := namespaceObject{APIVersion: "v1", Kind: "Namespace"}
	n.Meta = meta{Name: "kube-system"}
	n.Meta.assignIdentity(time.Now())
	_, err := putAtRevision(ctx, s.c, spacesKey+n.Meta.Name, 0, n)
	return err
}

// acquireLease renews a lease or takes an expired one, and reports whether the server has it.
// A server that is stopped does not release its lease.
func (s *store) acquireLease(ctx context.Context, key, name string, lasts time.Duration) (bool, error) {
	type leaderLease struct {
		Name  string    `json:"holderIdentity"`
		Renew time.Time `json:"renewTime"`
	}
	// A local read costs the other members nothing. If it is stale, the write below fails.
	r, err := s.c.Get(ctx, key, clientv3.WithSerializable())
	if err != nil {
		return false, err
	}

	now := time.Now()
	rev := int64(0)
	if len(r.Kvs) > 0 {
		old, err := decode[leaderLease](r.Kvs[0].Value)
		if err != nil {
			return false, err
		}
		if old.Name != name && now.Sub(old.Renew) < lasts {
			return false, nil
		}
		rev = r.Kvs[0].ModRevision
		if old.Name == name && now.Sub(old.Renew) < lasts/4 {
			return true, nil
		}
	}

	got, err := putAtRevision(ctx, s.c, key, rev, leaderLease{name, now.UTC()})
	if err == nil && !got.Succeeded {
		return s.acquireLease(ctx, key, name, lasts) // another server wrote first
	}
	return err == nil, err
}

func passwordSecret(nodeName string) string { return nodeName + ".node-password.k3s" }

// errPassword refuses a node that has another password.
var errPassword = errors.New("Node password rejected, duplicate hostname or contents of '/etc/rancher/node/password' may not match server node-passwd entry, try enabling a unique node name with the --with-node-id flag") //nolint:staticcheck // the real text

// checkPassword stores the password of a new node, or verifies the password of a known node.
func (s *store) checkPassword(ctx context.Context, nodeName, password string) error {
	name := passwordSecret(nodeName)
	// The format is that of k3s. The cost is lower, and the salt is fixed.
	derived, err := scrypt.Key([]byte(password), []byte(nodeName), 1<<4, 8, 1, 64)
	if err != nil {
		return err
	}
	hash := fmt.Appendf(nil, "$1:%x:4:8:1:%s", nodeName, base64.RawStdEncoding.EncodeToString(derived))

	o := secretObject{APIVersion: "v1", Kind: "Secret", Type: "Opaque", Immutable: true, Data: map[string][]byte{"hash": hash}}
	o.Meta = meta{Name: name, Namespace: "kube-system"}
	o.Meta.assignIdentity(time.Now())
	b, err := json.Marshal(o)
	if err != nil {
		return err
	}

	key := secretsKey + "kube-system/" + name
	r, err := s.c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, string(b))).Else(clientv3.OpGet(key)).Commit()
	if err != nil || r.Succeeded {
		return err
	}

	old, err := decode[secretObject](r.Responses[0].GetResponseRange().Kvs[0].Value)
	if err != nil {
		return err
	}
	if string(old.Data["hash"]) != string(hash) {
		return errPassword
	}
	return nil
}
