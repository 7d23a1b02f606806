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
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// accessSettings are the settings that Proxmox stores outside a VM's configuration and deletes with
// the VM: its pool, permissions and firewall rules. The driver saves them to a file before a
// destroy, restores them after the guest's next create, and only then deletes the file.
type accessSettings struct {
	Fleet       string             `json:"fleet"`
	Guest       string             `json:"guest"`
	Pool        string             `json:"pool,omitempty"`
	Permissions []parse.Permission `json:"permissions,omitempty"`
	// Rules is the content of the VM's firewall file.
	Rules string `json:"rules,omitempty"`
	// Filtered lists the MAC addresses of the interfaces that have the firewall enabled.
	Filtered []string `json:"filtered,omitempty"`
}

func (d *Driver) accessSettingsPath(vmid int32) string {
	return filepath.Join(d.state, "surroundings", fmt.Sprintf("%d.json", vmid))
}

func (d *Driver) firewallPath(vmid int32) string {
	return d.host.PVEPath("firewall", fmt.Sprintf("%d.fw", vmid))
}

// saveAccessSettings saves the VM's pool, permissions and firewall rules to a file.
func (s *session) saveAccessSettings(c *parse.Config) error {
	vmid := s.id.GetVmid()
	keep := accessSettings{Fleet: s.id.GetFleet(), Guest: s.id.GetGuest()}
	users, err := s.d.readUsers()
	if err != nil {
		return err
	}
	keep.Pool, keep.Permissions = parse.Access(users, vmid)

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
		return s.d.deleteAccessSettings(vmid)
	}
	data, err := json.MarshalIndent(keep, "", "  ")
	if err != nil {
		return err
	}
	path := s.d.accessSettingsPath(vmid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := durable.Write(path, data); err != nil {
		return fmt.Errorf("keep pool, permissions and firewall rules of VM %d: %w", vmid, err)
	}
	return nil
}

func (d *Driver) deleteAccessSettings(vmid int32) error {
	if there, err := files.Exists(d.accessSettingsPath(vmid)); !there {
		return err
	}
	return durable.Remove(d.accessSettingsPath(vmid))
}

// savedAccessSettings returns the saved access settings for a guest's next VM, or nil if there are none. It
// deletes a file that belongs to an earlier guest with the same VMID.
func (d *Driver) savedAccessSettings(id *homelabv1.Identity) (*accessSettings, error) {
	data, err := os.ReadFile(d.accessSettingsPath(id.GetVmid()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	saved := new(accessSettings)
	if err := json.Unmarshal(data, saved); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s is damaged: %v\n  the file contained the pool, permissions and firewall rules of VM %d, which you must set again\n  to continue without them, run on the host: rm %s; %v",
			d.accessSettingsPath(id.GetVmid()), err, id.GetVmid(), d.accessSettingsPath(id.GetVmid()), remediation.Apply.To("then"))
	}
	if saved.Fleet != id.GetFleet() || saved.Guest != id.GetGuest() {
		return nil, d.deleteAccessSettings(id.GetVmid())
	}
	return saved, nil
}

// withFirewall returns req with the firewall enabled on the interfaces that had it before.
func (k *accessSettings) withFirewall(req *driverv1.CreateRequest) *driverv1.CreateRequest {
	if k == nil || len(k.Filtered) == 0 {
		return req
	}
	req = proto.CloneOf(req)
	for _, nic := range req.GetHardware().GetNics() {
		nic.Firewall = nic.GetFirewall() || slices.Contains(k.Filtered, nic.GetMac())
	}
	return req
}

// restoreAccessSettings applies the previous VM's access settings to the new VM. If a part cannot be restored (the
// pool may be gone), the create still succeeds, and a note gives the command to run.
func (s *session) restoreAccessSettings(ctx context.Context) error {
	saved, err := s.d.savedAccessSettings(s.id)
	if saved == nil || err != nil {
		return err
	}

	vmid := s.id.GetVmid()
	users, err := s.d.readUsers()
	if err != nil {
		return err
	}
	pool, permissions := parse.Access(users, vmid)
	var calls []args.Call
	if saved.Pool != "" && pool == "" {
		calls = append(calls, args.AddToPool(vmid, saved.Pool))
	}
	for _, p := range saved.Permissions {
		if !slices.ContainsFunc(permissions, p.Equal) {
			calls = append(calls, args.GrantRoles(vmid, p.Users, p.Groups, p.Tokens, p.Roles, p.Propagate))
		}
	}

	for _, call := range calls {
		if _, err := s.d.programs.Run(ctx, call, nil, s.report); err != nil {
			if ctx.Err() != nil {
				return err
			}
			s.notef("VM %d did not get the settings of the VM that it replaces: %v; on its host: %s %s", vmid, err, call.Program, strings.Join(call.Args, " "))
		}
	}

	if saved.Rules != "" {
		if err := s.d.writeFirewallRules(vmid, saved.Rules); err != nil {
			return err
		}
	}
	return s.d.deleteAccessSettings(vmid)
}

// writeFirewallRules writes a VM's firewall file unless it exists. It renames a temporary file, because
// pmxcfs replaces files as a whole.
func (d *Driver) writeFirewallRules(vmid int32, rules string) error {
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

// notef sends an informational note to the user. It does not fail the call.
func (s *session) notef(format string, a ...any) {
	s.report(&homelabv1.Event{Time: timestamppb.Now(), Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info", Text: fmt.Sprintf(format, a...)})
}
