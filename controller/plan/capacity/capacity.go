// Package capacity accounts for the hosts' memory and storage. Placement and the planner both reserve through it, so the
// planner accepts what placement has assigned. The package knows no guests: callers say what each guest needs. The package is
// pure.
package capacity

import "maps"

// Account holds what a plan reserves, beyond what the hosts report as used.
type Account struct {
	memory   map[string]reservedMemory // by host
	storages map[storageKey]int64      // bytes
	files    map[fileKey]bool          // the images and templates that storages includes
}

// New returns an account without reservations.
func New() *Account {
	return &Account{map[string]reservedMemory{}, map[storageKey]int64{}, map[fileKey]bool{}}
}

// Clone returns an independent copy.
func (a *Account) Clone() *Account {
	return &Account{maps.Clone(a.memory), maps.Clone(a.storages), maps.Clone(a.files)}
}
