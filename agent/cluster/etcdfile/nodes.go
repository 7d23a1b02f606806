package etcdfile

import (
	"bytes"
	"encoding/json"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// nodesPrefix begins the key of each Node.
const nodesPrefix = "/registry/minions/"

// Field numbers of an object's annotations, and of an entry in a map.
const (
	metadataAnnotations = 12
	entryKey            = 1
	entryValue          = 2
)

// ReadNodeAnnotation returns the value that each Node in a snapshot has for an annotation. It is empty for a Node that lacks the
// annotation or is encrypted.
func ReadNodeAnnotation(snapshot, key string) (values []string, err error) {
	err = withWrites(snapshot, true, func(writes *bbolt.Bucket) error {
		return forEachValue(writes, func(_ []byte, kv *mvccpb.KeyValue) error {
			if bytes.HasPrefix(kv.GetKey(), []byte(nodesPrefix)) {
				values = append(values, annotationOf(kv.GetValue(), key))
			}
			return nil
		})
	})
	return values, err
}

func annotationOf(object []byte, key string) string {
	message, isProtobuf := bytes.CutPrefix(object, []byte(protobufPrefix))
	if !isProtobuf {
		var stored struct {
			Metadata struct{ Annotations map[string]string }
		}
		_ = json.Unmarshal(object, &stored) // an encrypted object has no annotations
		return stored.Metadata.Annotations[key]
	}

	for _, entry := range fieldsAt(message, unknownRaw, objectMetadata, metadataAnnotations) {
		if string(slices.Concat(fieldsAt(entry, entryKey)...)) == key {
			return string(slices.Concat(fieldsAt(entry, entryValue)...))
		}
	}
	return ""
}
