package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	tokensPrefix = "tokens/"
	issuedPrefix = "issued/"
)

// Token is the record of an enrolment token. It does not contain the secret.
type Token struct {
	// ID identifies the token. Hash is the hash of its secret.
	ID   string `json:"id"`
	Hash string `json:"hash"`
	// Name, Role and Addresses go into the certificate.
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	Addresses []string `json:"addresses,omitempty"`
	// Replace revokes the name's other certificates when the token is used.
	Replace bool `json:"replace,omitempty"`
	// By is the caller that created the token.
	By      string    `json:"by"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	// These fields are empty until the token is used. UsedBy is the hash of the public key that used it, At is the
	// time, and Serial and Certificate (PEM) are what was issued.
	UsedBy      string    `json:"usedBy,omitempty"`
	At          time.Time `json:"at,omitzero"`
	Serial      string    `json:"serial,omitempty"`
	Certificate []byte    `json:"certificate,omitempty"`

	rev     int64
	readRev int64 // the store's revision when the token was read
}

// TokenTable holds the enrolment tokens.
type TokenTable struct{ db *db }

// Put stores a new token. It returns ErrExists if the ID is taken.
func (t TokenTable) Put(ctx context.Context, token Token) error {
	ok, err := t.db.replaceJSON(ctx, "write a token", value{key: tokensPrefix + token.ID}, token)
	if err == nil && !ok {
		err = errdefs.Errorf(errdefs.ErrExists, "store: there is a token %s already", token.ID)
	}
	return err
}

// Get returns the token with that id, or ErrNotFound.
func (t TokenTable) Get(ctx context.Context, id string) (Token, error) {
	v, err := t.db.get(ctx, tokensPrefix+id)
	if err != nil {
		return Token{}, err
	}
	if v.rev == 0 {
		return Token{}, errdefs.Errorf(errdefs.ErrNotFound, "there is no token %s; %v", id, remediation.Tokens.See())
	}
	return readToken(v)
}

func readToken(v value) (Token, error) {
	t, err := decode[Token](v)
	t.rev = v.rev
	t.readRev = v.readRev
	return t, err
}

// All returns all tokens.
func (t TokenTable) All(ctx context.Context) ([]Token, error) {
	return t.db.listRecords(ctx, tokensPrefix, readToken)
}

// Use stores a used token and the certificate issued for it in one transaction. It returns false if the token has
// changed since Get, or if any certificate was stored since then. That certificate may have the same name and come
// from another token, and the caller's check for duplicates would have missed it.
func (t TokenTable) Use(ctx context.Context, token Token, given Certificate) (ok bool, err error) {
	data, err := json.Marshal(token)
	if err != nil {
		return false, fmt.Errorf("store: %w", err)
	}
	issued, err := json.Marshal(given)
	if err != nil {
		return false, fmt.Errorf("store: %w", err)
	}
	since := clientv3.Compare(clientv3.ModRevision(t.db.key(issuedPrefix)).WithPrefix(), "<", token.readRev+1)
	return t.db.commit(ctx, "use a token", []clientv3.Cmp{t.db.unchangedCondition(value{key: tokensPrefix + token.ID, rev: token.rev}), since},
		t.db.put(tokensPrefix+token.ID, data), t.db.put(issuedPrefix+given.Serial, issued))
}

// Delete removes a token.
func (t TokenTable) Delete(ctx context.Context, id string) error {
	return t.db.deleteKeys(ctx, nil, "forget a token", tokensPrefix+id)
}
