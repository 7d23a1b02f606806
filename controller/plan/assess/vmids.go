package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
)

// assignVMIDs gives each guest without a VM a VMID: the Spec's, else the recorded one, else the lowest
// free one. Guests that cannot be created now get one too, so no VMID depends on which hosts answer.
func assignVMIDs(st *State, taken map[int32]bool) {
	claims := vmidClaimsOf(st)
	next := st.Spec.VMIDs.First
	for _, g := range st.Guests {
		switch ours := st.Fleet.Ours[g.Name]; {
		case len(ours) > 0:
			g.VMID = ours[0].VM.GetVmid()
			continue
		case g.VMID != 0:
			g.NoVMID = checkVMIDConflict(st, claims, g, g.VMID)
			continue
		case g.Record.VMID != 0 && g.Lost == nil && !checkVMIDConflict(st, claims, g, g.Record.VMID).Blocks():
			g.VMID = g.Record.VMID
			continue
		}

		for st.Spec.VMIDs.Contains(next) && (taken[int32(next)] || st.Protected(int32(next))) {
			next++
		}
		if !st.Spec.VMIDs.Contains(next) {
			g.NoVMID = blocker.Refused(st.NoFreeVMIDText())
			continue
		}
		g.VMID = int32(next)
		next++
	}
}

// vmidForRestore returns the VMID for the restore of a guest's backup: the one that the guest had, if that is free.
func vmidForRestore(st *State, g *Guest) int32 {
	claims := vmidClaimsOf(st)
	for _, vmid := range []int32{g.Record.VMID, g.Archive.GetVmid()} {
		hadIt := func(other *Guest) bool { // standalone hosts can have the same VMID
			restoresFirst := other.Name < g.Name && other.Archive != nil && other.Archive.GetVmid() == vmid
			return restoresFirst || (other.Name != g.Name && other.Record.VMID == vmid)
		}
		if vmid != 0 && g.Want.VMID == 0 && !slices.ContainsFunc(st.Guests, hadIt) && !checkVMIDConflict(st, claims, g, vmid).Blocks() {
			return vmid
		}
	}
	return g.VMID
}

// takenVMIDs returns all VMIDs that are in use, were in use, or are reserved.
func takenVMIDs(st *State) map[int32]bool {
	taken := map[int32]bool{}
	for vmid := range st.Fleet.Used {
		taken[vmid] = true
	}
	for vmid := range st.Fleet.Leftover {
		taken[vmid] = true
	}
	for vmid := range st.Fleet.Last {
		taken[vmid] = true
	}

	for _, r := range st.Desired.Guests {
		taken[r.VMID] = true
		taken[r.Placeholder.VMID] = true
	}
	for _, old := range st.Desired.Replaced {
		taken[old.VMID] = true
	}
	for vmid := range vmidsOfOthers(st.Desired.Others, true) {
		taken[vmid] = true
	}
	for _, vmid := range originVMIDs(st.Desired) {
		taken[vmid] = true
	}
	for vmid := range st.Work.intentAt {
		taken[vmid] = true
	}
	for _, vmid := range archivedVMIDs(st) {
		taken[vmid] = true
	}
	for _, g := range st.Guests {
		if g.Want.VMID != 0 {
			taken[int32(g.Want.VMID)] = true
		}
		if g.Archive != nil {
			taken[g.Archive.GetVmid()] = true
		}
	}
	return taken
}

// vmidClaims indexes the guests that claim a VMID without a visible VM.
type vmidClaims struct {
	inSpec   map[int32]string   // the Spec gives the guest this VMID
	ofOthers map[int32]string   // another Spec gives the guest this VMID
	unseen   map[int32][]string // the guests were recorded with it on a host that cannot be observed
}

func vmidClaimsOf(st *State) vmidClaims {
	claims := vmidClaims{inSpec: map[int32]string{}, ofOthers: vmidsOfOthers(st.Desired.Others, false), unseen: map[int32][]string{}}
	for _, g := range st.Guests {
		if vmid := int32(g.Want.VMID); vmid != 0 {
			claims.inSpec[vmid] = g.Name
		}
	}
	for name, r := range st.Desired.Guests {
		if h := st.Fleet.Hosts[r.Host]; r.VMID != 0 && !st.Desired.Removed[r.Host] && (h == nil || !st.Fleet.ShowsAllVMs(h)) {
			claims.unseen[r.VMID] = append(claims.unseen[r.VMID], name)
			slices.Sort(claims.unseen[r.VMID])
		}
	}
	return claims
}

// checkVMIDConflict returns why a guest without a VM cannot have a VMID. Its own half-built VM is no conflict, because that is
// rolled back first.
func checkVMIDConflict(st *State, claims vmidClaims, g *Guest, vmid int32) blocker.Reason {
	refuse := func(format string, args ...any) blocker.Reason { return blocker.Refused(fmt.Sprintf(format, args...)) }
	own := func(host string) bool {
		return g.Abandoned != nil && g.Abandoned.Intent.GetIdentity().GetVmid() == vmid && g.Abandoned.Host.Name == host
	}

	if st.Spec.Protected(int(vmid)) {
		return refuse("VMID %d is protected (%s)", vmid, st.KeyPosition("protect"))
	}
	if st.Protected(vmid) {
		return refuse("VMID %d is in %s", vmid, st.ProtectList(vmid))
	}

	for _, p := range st.Fleet.Used[vmid] {
		switch {
		case p.Kind != "qemu":
			return refuse("VMID %d is used by a container on %s", vmid, p.Host)
		case (p.Lost || mark.IsRetired(p.VM.GetMark())) && g.Host != nil && !g.Host.HasVMID(vmid): // Proxmox allows that in another cluster
		case p.Lost:
			return refuse("VMID %d is still used by a VM that was lost with %s", vmid, p.Host).With(
				st.EditKeyFix("guests."+g.Name+".vmid", "give the guest another vmid, or none"), remediation.Manual(fmt.Sprintf("or delete /etc/pve/nodes/%s/qemu-server/%d.conf", p.Host, vmid)))
		case !own(p.Host):
			return refuse("VMID %d is used by a VM%s on %s", vmid, InBrackets(p.VM.GetName()), p.Host)
		}
	}

	for _, host := range st.Fleet.Leftover[vmid] {
		// Leftovers on other hosts do no harm. If their storage is shared, this host shows them too.
		if host == g.Want.Host && !own(host) {
			return refuse("volumes of VMID %d on %s belong to no VM", vmid, host).With(remediation.Orphans.To("to see whose they are"), st.EditKeyFix("guests."+g.Name+".vmid", "or give the guest another VMID"))
		}
	}

	if host := st.Fleet.Last[vmid]; host != "" && (g.Record.VMID != vmid || g.Record.Host != host) {
		return refuse("VMID %d was last used on %s, which is unreachable", vmid, host)
	}
	if guest := st.Work.intentAt[vmid]; guest != "" && guest != g.Name {
		return refuse("VMID %d is taken by the interrupted creation of %s", vmid, guest)
	}
	if guest := claims.inSpec[vmid]; guest != "" && guest != g.Name {
		return refuse("the Spec gives VMID %d to %s", vmid, guest)
	}
	if guest := claims.ofOthers[vmid]; guest != "" && g.Record.VMID != vmid {
		return refuse("VMID %d belongs to %s", vmid, guest)
	}
	for _, guest := range claims.unseen[vmid] {
		if guest != g.Name {
			return refuse("VMID %d was last used by %s on %s, which cannot be checked", vmid, guest, st.Desired.Guests[guest].Host)
		}
	}
	return blocker.Reason{}
}

// VMIDPool gives out the VMIDs of placeholder VMs, templates, and VMs that retain an old system disk.
type VMIDPool struct {
	st           *State
	taken        map[int32]bool
	placeholders map[string]records.PlaceholderVM // by guest
	templates    map[string]int32                 // by TemplateKey
	// No VMID below these is free for a placeholder VM, or for a template.
	next, nextTemplate int
	nextRollback       int // no VMID above it is free
}

func newVMIDPool(st *State, taken map[int32]bool) *VMIDPool {
	pool := &VMIDPool{
		st: st, taken: taken, next: st.Spec.VMIDs.First, nextTemplate: st.Spec.Templates.First, nextRollback: st.Spec.VMIDs.Last,
		placeholders: map[string]records.PlaceholderVM{}, templates: map[string]int32{},
	}
	for _, g := range st.Guests {
		pool.taken[g.VMID] = true
		pool.taken[g.Placeholder.VMID] = true
	}
	return pool
}

func (pool *VMIDPool) clone() *VMIDPool {
	c := *pool
	c.taken = maps.Clone(c.taken)
	c.placeholders = maps.Clone(c.placeholders)
	c.templates = maps.Clone(c.templates)
	return &c
}

// reserveVMID reserves a VMID, and reports whether it was free.
func (pool *VMIDPool) reserveVMID(id int) (vmid int32, ok bool) {
	vmid = int32(id)
	if pool.taken[vmid] || pool.st.Protected(vmid) {
		return 0, false
	}
	pool.taken[vmid] = true
	return vmid, true
}

// Placeholder returns the guest's placeholder VM: the one that ReservePlaceholder chose, or else the existing or recorded one.
func (pool *VMIDPool) Placeholder(g *Guest) records.PlaceholderVM {
	return cmp.Or(pool.placeholders[g.Name], g.Placeholder)
}

// ReservePlaceholder makes sure that the guest's placeholder VM has a VMID. It returns false if none is free.
func (pool *VMIDPool) ReservePlaceholder(g *Guest) bool {
	if h := pool.Placeholder(g); h.VMID != 0 && (len(g.Placeholders) > 0 || len(pool.st.Fleet.Used[h.VMID]) == 0) {
		return true
	}
	vmid := pool.reserveNext()
	if vmid != 0 {
		pool.placeholders[g.Name] = records.PlaceholderVM{VMID: vmid}
	}
	return vmid != 0
}

// reserveNext reserves the lowest free VMID. It returns 0 if none is free.
func (pool *VMIDPool) reserveNext() int32 {
	for ; pool.st.Spec.VMIDs.Contains(pool.next); pool.next++ {
		if vmid, ok := pool.reserveVMID(pool.next); ok {
			return vmid
		}
	}
	return 0
}

// RollbackDiskVM returns a VMID for the VM that retains the guest's system disk, or 0. It reuses the VMID of an
// interrupted attempt. Otherwise it takes the highest free one, because people give low ones to new guests.
func (pool *VMIDPool) RollbackDiskVM(g *Guest) int32 {
	last := g.Record.RollbackDiskVM
	if k, ok := mark.ParseRetainedDisk(last.Name); ok && k.UUID == g.VM.GetUuid() {
		if vmid, free := pool.reserveVMID(int(last.VMID)); free {
			return vmid
		}
	}
	for ; pool.st.Spec.VMIDs.Contains(pool.nextRollback); pool.nextRollback-- {
		if vmid, ok := pool.reserveVMID(pool.nextRollback); ok {
			return vmid
		}
	}
	return 0
}

// Template returns the VMID of the guest's template. A new template gets the lowest free VMID, or 0 if
// none is free.
func (pool *VMIDPool) Template(g *Guest, c *ImageChoice) int32 {
	im := pool.st.Images
	sp := pool.st.Spec
	if there := cmp.Or(im.Template(g, c.SHA256), im.UnfinishedTemplate(g, c.SHA256)); there != nil {
		return there.GetVmid()
	}
	if open := im.TemplateIntent(g.Host.Name, c.SHA256); open != nil && im.CanRollBack(open) {
		return open.Intent.GetIdentity().GetVmid() // free again after the rollback
	}

	key := TemplateKey(g, c)
	vmid := pool.templates[key]
	for ; vmid == 0 && sp.Templates.Contains(pool.nextTemplate); pool.nextTemplate++ {
		if !sp.VMIDs.Contains(pool.nextTemplate) {
			vmid, _ = pool.reserveVMID(pool.nextTemplate)
			pool.templates[key] = vmid
		}
	}
	return vmid
}

// archivedVMIDs returns the VMIDs that have archives on the storage of the Spec's backup job.
func archivedVMIDs(st *State) (vmids []int32) {
	for _, list := range st.Desired.Archives {
		if list.Storage == st.Spec.BackupStorage() {
			vmids = append(vmids, list.Archived...)
		}
	}
	return vmids
}
