package k3s

import (
	"context"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/system"
)

var errOtherToken = errors.New("starting kubernetes: preparing server: bootstrap data already found and encrypted with different token")

// checkToken returns an error if the server's token does not decrypt the cluster's keys, or if comparePasswd fails.
// Otherwise it writes the tokens to the server's files.
func (s *server) checkToken(ctx context.Context) error {
	r, err := s.client.Get(ctx, bootstrapKey, clientv3.WithPrefix())
	if err != nil {
		return err
	}

	for _, kv := range r.Kvs {
		if string(kv.Key) != s.bootstrapKey() {
			// k3s gets this far with the keys of a server that has not restarted since the rotation.
			return errors.Join(errOtherToken, s.writePasswd())
		}
		stored, err := decode[map[string][]byte](kv.Value)
		if err := errors.Join(err, s.comparePasswd(stored)); err != nil {
			return err
		}
	}
	return errors.Join(s.writeTokens(), s.writePasswd())
}

// rotateToken implements "k3s token rotate". It changes etcd and this server's own files. No configuration
// changes, and all servers that run go on with the old token.
func rotateToken(ctx context.Context, c *shell.Call, o *system.OS, args []string) int {
	if len(args) != 2 || args[0] != "rotate" || !strings.HasPrefix(args[1], "--new-token=") {
		return c.Refuse("token " + strings.Join(args, " "))
	}
	s := &server{process: localProcess(c, o)}
	if err := s.rotate(ctx, strings.TrimPrefix(args[1], "--new-token=")); err != nil {
		s.logf("fatal", "Error: %v", err)
		return 1
	}
	c.Printf("Token rotated, restart k3s nodes with new token\n")
	return 0
}

func (s *server) rotate(ctx context.Context, to string) error {
	passwords, err := s.v.ReadFile(passwdFile)
	if err != nil {
		return err
	}
	var forAgents string
	s.pass, forAgents, _ = strings.Cut(strings.TrimSpace(string(passwords)), "\n")

	if s.client, err = etcdClient(s.v, clientURL(s.addr)); err != nil {
		return err
	}
	defer s.client.Close()

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := s.client.Delete(ctx, s.bootstrapKey())
	if err != nil {
		return err
	}
	if r.Deleted == 0 {
		return errOtherToken
	}

	if forAgents != s.pass {
		s.cfg = config{"agent-token": {forAgents}}
	}
	s.pass = to
	return errors.Join(s.writeTokens(), s.writePasswd(), s.saveBootstrap(ctx))
}
