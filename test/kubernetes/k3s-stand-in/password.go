//go:build kubernetes

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
)

const (
	passwordFile = "/etc/rancher/node/password"
	secretsPath  = "/api/v1/namespaces/kube-system/secrets"
)

// nodeIdentity is a Node's name, and the password that proves it.
type nodeIdentity struct{ name, password string }

func (n nodeIdentity) secret() string { return n.name + ".node-password.k3s" }

func (c config) identity() (nodeIdentity, error) {
	password, err := readOrCreate(passwordFile, rand.Text())
	return nodeIdentity{c.Name, password}, err
}

// checkPassword returns an error if the cluster knows the name with another password.
func (a api) checkPassword(ctx context.Context, node nodeIdentity) error {
	var secret struct{ Data struct{ Hash []byte } }
	err := a.call(ctx, http.MethodGet, secretsPath+"/"+node.secret(), "", &secret)
	if errors.Is(err, errNotFound) {
		return nil
	}
	if err == nil && string(secret.Data.Hash) != hash(node.password) {
		return fmt.Errorf("%s: Node password rejected, duplicate hostname or contents of '%s' may not match server node-passwd entry", node.name, passwordFile)
	}
	return err
}

const secretText = `{"metadata": {"name": %q, "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": %q, "uid": %q}]},
	"immutable": true, "stringData": {"hash": %q}}`

// storePassword creates the Secret, unless it exists. The Node must exist: it owns the Secret, which so goes with it.
func (a api) storePassword(ctx context.Context, node nodeIdentity) error {
	var owner struct{ Metadata struct{ UID string } }
	if err := a.call(ctx, http.MethodGet, "/api/v1/nodes/"+node.name, "", &owner); err != nil {
		return err
	}
	err := a.call(ctx, http.MethodPost, secretsPath, fmt.Sprintf(secretText, node.secret(), node.name, owner.Metadata.UID, hash(node.password)), nil)
	if errors.Is(err, errExists) {
		return nil
	}
	return err
}
