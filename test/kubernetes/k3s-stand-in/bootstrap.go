//go:build kubernetes

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"
)

const passwdFile = serverDir + "/cred/passwd"

// bootstrapData is the copy of a server's credentials in etcd, and so in each snapshot.
type bootstrapData struct {
	CA     authority
	Passwd string
	Saved  time.Time
}

func (c config) passwdText() string { return c.password + "\n" + c.agentPassword + "\n" }

// storeBootstrap stores the copy, unless there is one.
func storeBootstrap(ctx context.Context, etcd *etcdserver.EtcdServer, c config, ca authority) error {
	if etcd.IsLearner() {
		return errors.New("this member is a learner")
	}
	text, err := json.Marshal(bootstrapData{CA: ca, Passwd: c.passwdText(), Saved: time.Now()})
	if err != nil {
		return err
	}

	isMissing := clientv3.Compare(clientv3.CreateRevision(c.bootstrapKey()), "=", 0)
	_, err = v3client.New(etcd).Txn(ctx).If(isMissing).Then(clientv3.OpPut(c.bootstrapKey(), string(text))).Commit()
	return err
}

func loadBootstrap(ctx context.Context, etcd *etcdserver.EtcdServer, c config) (data bootstrapData, err error) {
	stored, err := v3client.New(etcd).Get(ctx, c.bootstrapKey(), clientv3.WithSerializable())
	if err != nil {
		return data, err
	}
	if len(stored.Kvs) == 0 {
		return data, errors.New("bootstrap data already found and encrypted with different token")
	}
	err = json.Unmarshal(stored.Kvs[0].Value, &data)
	return data, err
}

// reconcilePasswd does with cred/passwd what k3s does at each start. It fails if the file differs from the copy and is newer.
// Otherwise the file gets the passwords of the settings, and the copy does not.
func reconcilePasswd(ctx context.Context, etcd *etcdserver.EtcdServer, c config) error {
	stored, err := loadBootstrap(ctx, etcd, c)
	if err != nil {
		return err
	}

	own, _ := os.ReadFile(passwdFile) // Stat fails too
	if st, err := os.Stat(passwdFile); err == nil && string(own) != stored.Passwd && st.ModTime().Sub(stored.Saved) >= 3*time.Second {
		return errors.New(passwdFile + " newer than datastore and could cause a cluster outage")
	}
	return writeFileAtomically(passwdFile, c.passwdText())
}

// rotateToken is k3s token rotate. It changes the copy in etcd and this server's own files, and no token file of the configuration.
func rotateToken(ctx context.Context, old config, password string) error {
	secure, err := etcdTLS.ClientConfig()
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"https://127.0.0.1:2379"}, TLS: secure, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	ca, err := loadAuthority()
	if err != nil {
		return err
	}

	next := old
	next.password = password
	if old.agentPassword == old.password {
		next.agentPassword = password
	}
	text, err := json.Marshal(bootstrapData{CA: ca, Passwd: next.passwdText(), Saved: time.Now()})
	if err != nil {
		return err
	}

	if _, err := client.Txn(ctx).Then(clientv3.OpDelete(old.bootstrapKey()), clientv3.OpPut(next.bootstrapKey(), string(text))).Commit(); err != nil {
		return err
	}
	return errors.Join(
		writeFileAtomically(passwdFile, next.passwdText()),
		writeFileAtomically(serverDir+"/token", fmt.Sprintf("K10%s::server:%s\n", hash(ca.Cert), password)),
	)
}
