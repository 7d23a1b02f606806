//go:build kubernetes

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"net/http"
	"slices"
	"strings"
)

const (
	passwordFile = "/etc/rancher/node/password"
	secretsPath  = "/api/v1/namespaces/kube-system/secrets"
)

// nodeIdentity is a Node's name, and the password that proves it.
type nodeIdentity struct{ name, password string }

func (n nodeIdentity) secretName() string { return n.name + ".node-password.k3s" }

func (c config) identity() (nodeIdentity, error) {
	password, err := readOrCreate(passwordFile, hash(rand.Text())[:32]+"\n")
	return nodeIdentity{c.Name, strings.TrimSpace(password)}, err
}

var errWrongPassword = errors.New("hash does not match: Node password rejected, duplicate hostname or contents of '" + passwordFile + "' may not match server node-passwd entry")

type objectID struct{ UID string }

type passwordSecret struct {
	Metadata struct{ OwnerReferences []objectID }
	Data     struct{ Hash []byte }
}

const (
	secretText = `{"metadata": {"name": %q}, "type": "k3s.cattle.io/node-password", "immutable": true, "stringData": {"hash": %q}}`
	ownerText  = `{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": %q, "uid": %q}]}}`
)

// admitNode returns an error if the cluster knows the name with another password, or cannot tell. As in k3s, a webhook
// that refuses a new Secret holds up no join: the Secret is created later.
func (a api) admitNode(ctx context.Context, node nodeIdentity) error {
	var secret passwordSecret
	err := a.call(ctx, http.MethodGet, secretsPath+"/"+node.secretName(), "", &secret)
	switch {
	case errors.Is(err, errNotFound):
		a.storePassword(ctx, node)
	case err != nil:
		return err
	case !passwordMatches(node.password, string(secret.Data.Hash)):
		return fmt.Errorf("%s: %w", node.name, errWrongPassword)
	}
	go func() {
		_ = retry(ctx, "Waiting to add an owner to "+node.secretName(), func() error { return a.addOwner(ctx, node) })
	}()
	return nil
}

// storePassword creates the Secret, unless it exists. After a failure, it goes on trying in the background.
func (a api) storePassword(ctx context.Context, node nodeIdentity) {
	text := fmt.Sprintf(secretText, node.secretName(), newPasswordHash(node.password))
	create := func() error {
		if err := a.call(ctx, http.MethodPost, secretsPath, text, nil); !errors.Is(err, errExists) {
			return err
		}
		return nil
	}
	if create() != nil {
		log.Printf("Password verification deferred for node %s", node.name)
		go func() { _ = retry(ctx, "Waiting to create "+node.secretName(), create) }()
	}
}

// addOwner makes the Node an owner of its Secret, so that the garbage collector deletes that after the Node.
func (a api) addOwner(ctx context.Context, node nodeIdentity) error {
	var owner struct{ Metadata objectID }
	if err := a.call(ctx, http.MethodGet, "/api/v1/nodes/"+node.name, "", &owner); err != nil {
		return err
	}
	path := secretsPath + "/" + node.secretName()
	var secret passwordSecret
	if err := a.call(ctx, http.MethodGet, path, "", &secret); err != nil {
		return err
	}
	if slices.Contains(secret.Metadata.OwnerReferences, owner.Metadata) {
		return nil
	}
	return a.call(ctx, http.MethodPatch, path, fmt.Sprintf(ownerText, node.name, owner.Metadata.UID), nil)
}
