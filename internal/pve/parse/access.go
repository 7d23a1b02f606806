package parse

import (
	"slices"
	"strconv"
	"strings"
)

// Permission is one ACL entry on a VM.
type Permission struct {
	// Propagate is true if the entry also applies below the VM's path.
	Propagate bool
	// Users, Groups and Tokens are granted the Roles.
	Users, Groups, Tokens []string
	Roles                 []string
}

// Equal reports whether two entries are identical.
func (p Permission) Equal(q Permission) bool {
	sameUsers := slices.Equal(p.Users, q.Users) && slices.Equal(p.Groups, q.Groups) && slices.Equal(p.Tokens, q.Tokens)
	return sameUsers && slices.Equal(p.Roles, q.Roles) && p.Propagate == q.Propagate
}

// Access parses /etc/pve/user.cfg. It returns a VM's pool (empty if it has none) and the ACL
// entries on the VM's own path.
func Access(text []byte, vmid int32) (pool string, permissions []Permission) {
	id := strconv.Itoa(int(vmid))
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		for i := range f {
			f[i] = strings.TrimSpace(f[i])
		}

		if len(f) > 4 && f[0] == "acl" && strings.Trim(f[2], "/") == "vms/"+id {
			p := Permission{Propagate: parseBool(f[1]), Roles: splitList(f[4])}
			for _, who := range splitList(f[3]) {
				if group, ok := strings.CutPrefix(who, "@"); ok {
					p.Groups = append(p.Groups, group)
				} else if strings.Contains(who, "!") {
					p.Tokens = append(p.Tokens, who)
				} else {
					p.Users = append(p.Users, who)
				}
			}
			permissions = append(permissions, p)
		}
	}

	_, pools := Pools(text)
	return pools[vmid], permissions
}

// Pools returns the resource pools in user.cfg, and the pool of each VMID that is in one.
func Pools(text []byte) (names []string, byVMID map[int32]string) {
	byVMID = map[int32]string{}
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) < 4 || f[0] != "pool" {
			continue
		}

		name := strings.TrimSpace(f[1])
		names = append(names, name)
		for _, member := range splitList(f[3]) {
			if vmid, err := strconv.ParseInt(member, 10, 32); err == nil {
				byVMID[int32(vmid)] = name
			}
		}
	}
	return names, byVMID
}
