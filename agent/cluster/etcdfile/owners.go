package etcdfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"path"
	"regexp"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// ownership says who owns the claims, the pods with claims, and the StatefulSets.
type ownership struct {
	claims, pods, statefulSets []object
}

// add notes an object, if it is of one of those kinds.
func (o *ownership) add(kv *mvccpb.KeyValue) error {
	var list *[]object
	switch key := kv.GetKey(); {
	case bytes.HasPrefix(key, []byte("/registry/persistentvolumeclaims/")):
		list = &o.claims
	case bytes.HasPrefix(key, []byte("/registry/pods/")):
		list = &o.pods
	case bytes.HasPrefix(key, []byte("/registry/statefulsets/")):
		list = &o.statefulSets
	default:
		return nil
	}

	parsed, err := parseObject(kv.GetValue())
	if list != &o.pods || parsed.mountsClaim {
		*list = append(*list, parsed)
	}
	return err
}

// replicated returns the uids of the objects that own several claims, or several pods with claims. What a StatefulSet owns counts
// for its owner.
func (o *ownership) replicated() map[string]bool {
	ownerOfSet := map[string]string{}
	for _, set := range o.statefulSets {
		ownerOfSet[set.uid] = set.owner
	}

	replicated := map[string]bool{}
	for _, objects := range [][]object{o.claims, o.pods} {
		ownsOne := map[string]bool{}
		for _, one := range objects {
			owner := cmp.Or(ownerOfSet[one.owner], one.owner)
			if ownsOne[owner] {
				replicated[owner] = true
			}
			ownsOne[owner] = owner != ""
		}
	}
	return replicated
}

// object is what ownership needs of a built-in object.
type object struct {
	uid string
	// owner is the uid of its controller, or else of its first owner.
	owner string
	// mountsClaim has a meaning only for a pod.
	mountsClaim bool
}

// protobufPrefix begins each built-in object in etcd.
const protobufPrefix = "k8s\x00"

// Field numbers in Kubernetes' generated.proto files.
const (
	unknownRaw              = 2
	objectMetadata          = 1
	metadataUID             = 5
	metadataOwnerReferences = 13
	referenceUID            = 4
	referenceController     = 6
	podSpec                 = 2
	specVolumes             = 1
	volumeSource            = 2
	sourceClaim             = 10
)

func parseObject(value []byte) (object, error) {
	message, isProtobuf := bytes.CutPrefix(value, []byte(protobufPrefix))
	if !isProtobuf {
		return parseJSONObject(value)
	}

	uids := fieldsAt(message, unknownRaw, objectMetadata, metadataUID)
	if len(uids) != 1 {
		return object{}, errors.New("the object has no uid")
	}
	o := object{uid: string(uids[0]), mountsClaim: len(fieldsAt(message, unknownRaw, podSpec, specVolumes, volumeSource, sourceClaim)) > 0}

	for _, reference := range fieldsAt(message, unknownRaw, objectMetadata, metadataOwnerReferences) {
		isController := bytes.Equal(slices.Concat(fieldsAt(reference, referenceController)...), []byte{1})
		if isController || o.owner == "" {
			o.owner = string(slices.Concat(fieldsAt(reference, referenceUID)...))
		}
	}
	return o, nil
}

// fieldsAt returns all values at a path of field numbers in a protobuf message. It ignores what follows a malformed field.
func fieldsAt(message []byte, numbers ...protowire.Number) (values [][]byte) {
	if len(numbers) == 0 {
		return [][]byte{message}
	}

	for len(message) > 0 {
		number, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			break
		}
		value := message[protowire.SizeTag(number):length]
		message = message[length:]

		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == numbers[0] {
			values = append(values, fieldsAt(value, numbers[1:]...)...)
		}
	}
	return values
}

// parseJSONObject is parseObject for an API server that stores JSON.
func parseJSONObject(value []byte) (object, error) {
	var stored struct {
		Metadata struct {
			UID             string
			OwnerReferences []struct {
				UID        string
				Controller bool
			}
		}
		Spec struct {
			Volumes []struct{ PersistentVolumeClaim *struct{} }
		}
	}
	if json.Unmarshal(value, &stored) != nil {
		return object{}, errors.New("the object is encrypted, or has an unknown format")
	}

	o := object{uid: stored.Metadata.UID}
	for _, reference := range stored.Metadata.OwnerReferences {
		if reference.Controller || o.owner == "" {
			o.owner = reference.UID
		}
	}
	for _, volume := range stored.Spec.Volumes {
		o.mountsClaim = o.mountsClaim || volume.PersistentVolumeClaim != nil
	}
	return o, nil
}

// customResource is an object of a kind that is not built in. Kubernetes stores those as JSON.
type customResource struct {
	Metadata struct{ UID, Namespace, Name string }
	Status   json.RawMessage
}

func (r customResource) path() string { return path.Join(r.Metadata.Namespace, r.Metadata.Name) }

// customKey matches the key of a custom resource, whose group always has a dot.
var customKey = regexp.MustCompile(`^/registry/[^/]+\.[^/]+/`)

// parseCustomResource returns the zero value for any other key.
func parseCustomResource(kv *mvccpb.KeyValue) (r customResource) {
	if !customKey.Match(kv.GetKey()) || json.Unmarshal(kv.GetValue(), &r) != nil {
		return customResource{}
	}
	return r
}
