package discover

import (
	"context"
	"errors"
	"strings"
)

const (
	permissions topic = "/access/permissions"
	acl         topic = "/access/acl"
)

// ErrNoRights means that a token may not read the nodes.
var ErrNoRights = errors.New("no permission to read the hosts (requires Sys.Audit on /)")

// Hidden says which lists may be incomplete. The API omits what a token may not see, and reports no error.
type Hidden struct{ Guests, Storages, Bridges bool }

// Lists names each list that may be incomplete, with the privilege that it needs.
func (h Hidden) Lists() (names []string) {
	if h.Guests {
		names = append(names, "VMs (VM.Audit)")
	}
	if h.Storages {
		names = append(names, "storages (Datastore.Audit)")
	}
	if h.Bridges {
		names = append(names, "bridges (SDN.Audit)")
	}
	return names
}

// rights holds a token's privileges by path. The value of a privilege is 1 if the paths below inherit it.
type rights map[string]map[string]number

func checkRights(ctx context.Context, from source) (Hidden, error) {
	out := outputs{}
	if err := out.fetchTopics(ctx, from, "", permissions); err != nil {
		return Hidden{}, err
	}
	granted := rights{}
	if err := out.decode(permissions, &granted); err != nil {
		return Hidden{}, err
	}

	if !granted.has("/", "Sys.Audit") {
		return Hidden{}, ErrNoRights
	}
	if !granted.has("/access", "Sys.Audit") {
		return Hidden{Guests: true, Storages: true, Bridges: true}, nil // the exceptions below are hidden too
	}

	// A path with the role NoAccess is missing from the permissions. Only the ACL shows that it exists.
	var entries []struct {
		Path string `json:"path"`
	}
	if err := out.fetchTopics(ctx, from, "", acl); err != nil {
		return Hidden{}, err
	}
	if err := out.decode(acl, &entries); err != nil {
		return Hidden{}, err
	}

	closedPool := false // NoAccess on a pool also hides its VMs and storages
	for _, e := range entries {
		if granted[e.Path] == nil {
			granted[e.Path] = map[string]number{}
			closedPool = closedPool || strings.HasPrefix(e.Path+"/", "/pool/")
		}
	}
	return Hidden{
		Guests:   closedPool || !granted.hasEverywhere("/vms", "VM.Audit"),
		Storages: closedPool || !granted.hasEverywhere("/storage", "Datastore.Audit"),
		Bridges:  !granted.hasEverywhere("/sdn", "SDN.Audit"),
	}, nil
}

func (r rights) has(path, privilege string) bool {
	_, ok := r[path][privilege]
	return ok
}

// hasEverywhere reports whether the token has a privilege on all paths below root.
func (r rights) hasEverywhere(root, privilege string) bool {
	for path := range r {
		if strings.HasPrefix(path, root+"/") && !r.has(path, privilege) {
			return false
		}
	}
	return r[root][privilege] == 1
}
