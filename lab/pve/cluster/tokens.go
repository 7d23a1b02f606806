package cluster

import (
	"crypto/subtle"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

const tokenFile = "priv/token.cfg"

// auditPrivileges holds the privileges to read that the built-in roles have. The lab simulates no others.
var auditPrivileges = map[string]string{
	"Administrator": "Sys.Audit VM.Audit Datastore.Audit SDN.Audit Pool.Audit", "PVEAdmin": "Sys.Audit VM.Audit Datastore.Audit SDN.Audit Pool.Audit",
	"PVEAuditor": "Sys.Audit VM.Audit Datastore.Audit SDN.Audit Pool.Audit", "PVESysAdmin": "Sys.Audit",
	"PVEVMAdmin": "VM.Audit", "PVEVMUser": "VM.Audit", "PVETemplateUser": "VM.Audit",
	"PVEDatastoreAdmin": "Datastore.Audit", "PVEDatastoreUser": "Datastore.Audit",
	"PVESDNAdmin": "SDN.Audit", "PVESDNUser": "SDN.Audit", "PVEPoolAdmin": "Pool.Audit", "PVEPoolUser": "Pool.Audit",
}

// AddToken creates a user with the token USER!NAME, which has the user's rights. role is the user's role on /, or "".
func AddToken(h *node.Node, id, secret, role string) error {
	user, _, _ := strings.Cut(id, "!")
	err := changeUsers(h, func(u *userConfig) (bool, error) {
		u.users = append(u.users, "user:"+user+":1:0::::::", "token:"+id+":0:0::")
		if role != "" {
			u.acls = append(u.acls, acl{path: "/", who: user, role: role, propagate: "1"})
		}
		return true, nil
	})
	if err != nil {
		return err
	}

	secrets, err := os.ReadFile(h.Path("etc/pve", tokenFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return h.WritePVE(tokenFile, append(secrets, id+" "+secret+"\n"...))
}

// Rights are those of one API token. The lab gives each token the rights of its user, and ignores groups.
type Rights struct {
	config *userConfig
	user   string
}

// Authenticate returns the rights of USER!NAME=SECRET, or nil if there is no such token.
func Authenticate(h *node.Node, token string) *Rights {
	id, secret, _ := strings.Cut(token, "=")
	secrets, _ := os.ReadFile(h.Path("etc/pve", tokenFile)) // without the file, no token is valid
	u, err := readUserConfig(h)
	if err != nil || !definesName(u.users, "token", id) {
		return nil
	}
	for line := range strings.Lines(string(secrets)) {
		if subtle.ConstantTimeCompare([]byte(line), []byte(id+" "+secret+"\n")) == 1 {
			user, _, _ := strings.Cut(id, "!")
			return &Rights{u, user}
		}
	}
	return nil
}

// roles returns the user's roles on a path, with 1 for those that propagate. Roles on a deeper path replace the
// inherited ones.
func (r *Rights) roles(path string) map[string]int {
	roles := map[string]int{}
	level := ""
	for part := range strings.SplitSeq(strings.TrimSuffix(path, "/"), "/") {
		level = strings.TrimSuffix(level, "/") + "/" + part
		here := map[string]int{}
		for _, a := range r.config.acls {
			if a.who == r.user && a.path == level && (a.propagate == "1" || level == path) {
				here[a.role] = int(schema.IntOr(a.propagate, 0))
			}
		}
		if len(here) > 0 {
			roles = here
		}
	}
	return roles
}

// PrivilegesOn returns the privileges on a path, with 1 for those that propagate.
func (r *Rights) PrivilegesOn(path string) map[string]int {
	roles := r.roles(path)
	if p := r.config.poolOf(strings.TrimPrefix(path, "/vms/")); p != nil {
		for role := range r.roles("/pool/" + p.name) {
			if _, own := roles[role]; !own {
				roles[role] = 0
			}
		}
	}

	privileges := map[string]int{}
	if _, closed := roles["NoAccess"]; closed {
		return privileges
	}
	for role, propagate := range roles {
		for name := range strings.FieldsSeq(auditPrivileges[role]) {
			privileges[name] |= propagate
		}
	}
	return privileges
}

// Has reports whether the token has a privilege on a path.
func (r *Rights) Has(path, privilege string) bool {
	_, ok := r.PrivilegesOn(path)[privilege]
	return ok
}

// Effective returns the privileges on the top paths and on those of the ACL. It omits a path without privileges.
func (r *Rights) Effective() map[string]map[string]int {
	paths := strings.Fields("/ /access /access/groups /nodes /pool /sdn /storage /vms")
	for _, a := range r.config.acls {
		paths = append(paths, a.path)
	}
	for _, p := range r.config.pools {
		for _, vmid := range p.vms {
			paths = append(paths, "/vms/"+vmid)
		}
	}

	all := map[string]map[string]int{}
	for _, path := range paths {
		if privileges := r.PrivilegesOn(path); len(privileges) > 0 {
			all[path] = privileges
		}
	}
	return all
}
