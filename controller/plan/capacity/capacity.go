// Package capacity accounts for the hosts' memory and storage. Placement and the planner both take from it,
// so the planner accepts what placement has chosen. It knows no guests: its callers say what each one needs. The package is pure.
package capacity

import "maps"

// Account holds what a plan takes, beyond what the hosts report as used.
type Account struct {
	memory   map[string]takenMemory // by host
	storages map[storageKey]int64   // bytes
	files    map[fileKey]bool       // the images and templates that storages includes
}

// New returns an account from which nothing is taken.
func New() *Account {
	return &Account{map[string]takenMemory{}, map[storageKey]int64{}, map[fileKey]bool{}}
}

// Clone returns an independent copy.
func (a *Account) Clone() *Account {
	return &Account{maps.Clone(a.memory), maps.Clone(a.storages), maps.Clone(a.files)}
}
