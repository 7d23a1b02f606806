package store

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd takes 1.5 MiB in one request. A larger Spec is compressed, and stored in parts under its digest. The key spec
// names that digest only after all parts are written, so a reader never gets a part of a Spec.

const (
	// maxInline is the longest text, in bytes, that stays in the key spec. base64 adds a third.
	maxInline = 1 << 20
	partBytes = 512 << 10
	specParts = "spec-parts"
)

// specHead is the value of the key spec.
type specHead struct {
	Spec
	// Digest is the SHA-256 of a text that is stored in parts, in hex.
	Digest string `json:"digest,omitempty"`
	// ChoicesAt is where the choices begin in those parts, after the text. It is 0 if there are none.
	ChoicesAt int `json:"choicesAt,omitempty"`
}

type largeText struct {
	digest string
	text   []byte
}

// writeParts stores a text and returns its digest. It does not write the present Spec's text again, because etcd keeps
// every version until its next compaction.
func (t SpecTable) writeParts(ctx context.Context, lock *Lock, id SpecID, text []byte) (digest string, err error) {
	digest = fmt.Sprintf("%x", sha256.Sum256(text))
	if head, _, err := t.db.getJSON[specHead](ctx, id.key("spec")); err != nil || head.Digest == digest {
		return digest, err
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(text) // a bytes.Buffer cannot fail
	_ = w.Close()
	for i, part := range slices.Collect(slices.Chunk(packed.Bytes(), partBytes)) {
		if err := t.db.putLocked(ctx, lock, fmt.Sprintf("%s%s/%04d", id.prefix(specParts), digest, i), part); err != nil {
			return "", err
		}
	}
	return digest, nil
}

// readParts returns the text with a digest, as the store had it at a revision.
func (t SpecTable) readParts(ctx context.Context, id SpecID, digest string, rev int64) ([]byte, error) {
	cached, _ := t.read.Load(id)
	if last, ok := cached.(largeText); ok && last.digest == digest {
		return last.text, nil
	}

	values, _, err := t.db.list(ctx, id.prefix(specParts)+digest+"/", clientv3.WithRev(rev))
	if err != nil {
		return nil, err
	}
	var parts []io.Reader
	for _, v := range values {
		parts = append(parts, bytes.NewReader(v.data))
	}

	r, err := gzip.NewReader(io.MultiReader(parts...))
	var text []byte
	if err == nil {
		r.Multistream(false) // an interrupted write may have left more parts
		text, err = io.ReadAll(r)
	}
	if err != nil {
		return nil, fmt.Errorf("store: the parts of the Spec are damaged: %w", err)
	}

	t.read.Store(id, largeText{digest, text})
	return text, nil
}

// dropPartsExcept deletes the parts of a Spec's earlier versions, and of interrupted writes. digest may be empty.
func (t SpecTable) dropPartsExcept(id SpecID, digest string) []clientv3.Op {
	first := t.db.key(id.prefix(specParts))
	own := t.db.key(id.prefix(specParts) + digest + "/")
	return []clientv3.Op{
		clientv3.OpDelete(first, clientv3.WithRange(own)),
		clientv3.OpDelete(clientv3.GetPrefixRangeEnd(own), clientv3.WithRange(clientv3.GetPrefixRangeEnd(first))),
	}
}
