package proxmox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/durable"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pveparse"
)

// surroundings are what Proxmox keeps of a VM outside its configuration and removes with every
// destroy: its pool, the permissions on it and its firewall rules. The driver writes them to a
// file before the destroy, restores them after the next create of the guest, and only then
// removes the file.
type surroundings struct {
	Fleet       string                `json:"fleet"`
	Guest       string                `json:"guest"`
	Pool        string                `json:"pool,omitempty"`
	Permissions []pveparse.Permission `json:"permissions,omitempty"`
	// Rules are the text of its firewall file.
	Rules string `json:"rules,omitempty"`
	// Filtered are the hardware addresses of the interfaces that the firewall filters.
	Filtered []string `json:"filtered,omitempty"`
}

func (d *Driver) surroundingsPath(vmid int32) string {
	return filepath.Join(d.state, "surroundings", fmt.Sprintf("%d.json", vmid))
}

func (d *Driver) firewallPath(vmid int32) string {
	return d.host.PVE("firewall", fmt.Sprintf("%d.fw", vmid))
}

// keepSurroundings writes the surroundings of the VM to their file.
func (s *session) keepSurroundings(c *pveparse.Config) error {
	vmid := s.id.GetVmid()
	keep := surroundings{Fleet: s.id.GetFleet(), Guest: s.id.GetGuest()}
	users, err := os.ReadFile(s.d.host.PVE("user.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/user.cfg: %w", err)
	}
	keep.Pool, keep.Permissions = pveparse.Access(users, vmid)
	rules, err := os.ReadFile(s.d.firewallPath(vmid))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "read the firewall rules of VM %d: %w", vmid, err)
	}
	keep.Rules = string(rules)
	for _, nic := range c.NICs() {
		if nic.Firewall {
			keep.Filtered = append(keep.Filtered, nic.MAC)
		}
	}
	if keep.Pool == "" && len(keep.Permissions) == 0 && keep.Rules == "" && len(keep.Filtered) == 0 {
		return s.d.forgetSurroundings(vmid)
	}
	data, err := json.MarshalIndent(keep, "", "  ")
	if err != nil {
		return err
	}
	path := s.d.surroundingsPath(vmid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := durable.Write(path, data); err != nil {
		return fmt.Errorf("keep pool, permissions and firewall rules of VM %d: %w", vmid, err)
	}
	return nil
}

func (d *Driver) forgetSurroundings(vmid int32) error {
	if there, err := files.Exists(d.surroundingsPath(vmid)); !there {
		return err
	}
	return durable.Remove(d.surroundingsPath(vmid))
}

// surroundingsOf reads the surroundings for the next VM of a guest; nil when there are none. It
// removes those of another guest that had the VMID.
func (d *Driver) surroundingsOf(id *homelabv1.Identity) (*surroundings, error) {
	data, err := os.ReadFile(d.surroundingsPath(id.GetVmid()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	kept := new(surroundings)
	if err := json.Unmarshal(data, kept); err != nil {
		return nil, fmt.Errorf("%s: %w", d.surroundingsPath(id.GetVmid()), err)
	}
	if kept.Fleet != id.GetFleet() || kept.Guest != id.GetGuest() {
		return nil, d.forgetSurroundings(id.GetVmid())
	}
	return kept, nil
}

// filtered is the request with the firewall on for the interfaces that had it.
func (k *surroundings) filtered(req *driverv1.CreateRequest) *driverv1.CreateRequest {
	if k == nil || len(k.Filtered) == 0 {
		return req
	}
	req = proto.CloneOf(req)
	for _, nic := range req.GetHardware().GetNics() {
		nic.Firewall = nic.GetFirewall() || slices.Contains(k.Filtered, nic.GetMac())
	}
	return req
}

// restore gives a new VM the surroundings of the earlier one. If a part cannot be restored (its
// pool may be gone), the create still succeeds, and a note says what to type.
func (s *session) restore(ctx context.Context) error {
	kept, err := s.d.surroundingsOf(s.id)
	if kept == nil || err != nil {
		return err
	}
	vmid := s.id.GetVmid()
	users, err := os.ReadFile(s.d.host.PVE("user.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/user.cfg: %w", err)
	}
	pool, permissions := pveparse.Access(users, vmid)
	var calls []args.Call
	if kept.Pool != "" && pool != kept.Pool {
		calls = append(calls, args.AddToPool(vmid, kept.Pool))
	}
	for _, p := range kept.Permissions {
		if !slices.ContainsFunc(permissions, p.Equal) {
			calls = append(calls, args.Permit(vmid, p.Users, p.Groups, p.Tokens, p.Roles, p.Propagate))
		}
	}
	for _, call := range calls {
		if _, err := s.d.programs.Run(ctx, call, nil, s.report); err != nil {
			if ctx.Err() != nil {
				return err
			}
			s.tell("VM %d did not get the settings of the VM that it replaces: %v; on its host: %s %s", vmid, err, call.Program, strings.Join(call.Args, " "))
		}
	}
	if kept.Rules != "" {
		if err := s.d.writeRules(vmid, kept.Rules); err != nil {
			return err
		}
	}
	return s.d.forgetSurroundings(vmid)
}

// writeRules writes a VM's firewall file unless there is one. pmxcfs replaces files as a
// whole.
func (d *Driver) writeRules(vmid int32, rules string) error {
	path := d.firewallPath(vmid)
	if there, err := files.Exists(path); there || err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return errdefs.Errorf(errdefs.ErrUnavailable, "restore the firewall rules of VM %d: %w", vmid, err)
	}
	tmp := fmt.Sprintf("%s.tmp.%d", path, os.Getpid())
	err := os.WriteFile(tmp, []byte(rules), 0o640)
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp)
		return errdefs.Errorf(errdefs.ErrUnavailable, "restore the firewall rules of VM %d: %w", vmid, err)
	}
	return nil
}

// tell reports a note for people. The call still succeeds.
func (s *session) tell(format string, a ...any) {
	s.report(&homelabv1.Event{Time: timestamppb.Now(), Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info", Text: fmt.Sprintf(format, a...)})
}
