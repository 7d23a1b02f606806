package store

import "strings"

// SpecID says where the records of one Spec are. It never changes, not even when the Spec is renamed.
type SpecID string

// FirstSpec is the id of a fleet's first Spec. Its keys have no suffix.
const FirstSpec SpecID = ""

// key returns the key of the Spec's one record of a kind.
func (id SpecID) key(kind string) string {
	if id == FirstSpec {
		return kind
	}
	return kind + "/" + string(id)
}

// prefix returns the beginning of the keys of the Spec's many records of a kind.
func (id SpecID) prefix(kind string) string {
	if id == FirstSpec {
		return kind + "/"
	}
	return kind + "." + string(id) + "/"
}

// idOf is the inverse of key.
func idOf(key string) SpecID {
	_, id, _ := strings.Cut(key, "/")
	return SpecID(id)
}
