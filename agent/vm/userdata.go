package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/mount"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// snippet is the user-data file for one generation of a guest. Its meta-data and network data are next to it.
type snippet struct {
	volume  string // Proxmox volume id, such as local:snippets/x.yaml
	local   string // path with the host's root prepended
	host    string // path on the host
	written bool   // true if this step wrote the file
}

// metaDataFile returns the snippet's meta-data file.
func (s snippet) metaDataFile() snippet { return s.siblingFile(mark.MetaDataOf) }

// networkDataFile returns the file with the snippet's network data. A VM need not have one.
func (s snippet) networkDataFile() snippet { return s.siblingFile(mark.NetworkDataOf) }

func (s snippet) siblingFile(other func(string) string) snippet {
	return snippet{volume: other(s.volume), local: other(s.local), host: other(s.host)}
}

func (s snippet) isMissing() bool {
	_, err := os.Stat(s.local)
	return os.IsNotExist(err)
}

// write replaces the file, unless it has that text.
func (s snippet) write(text []byte, e step.Emit) error {
	if old, err := os.ReadFile(s.local); err == nil && slices.Equal(old, text) {
		return nil
	}
	return e.Call(step.CallSnippet, []string{"write", s.host}, func() (int, error) { return 0, durable.Write(s.local, text) })
}

// metaData returns meta-data with an instance-id that changes only with the guest's system disk.
// Proxmox's default is a hash of the user-data and network settings. With that, cloud-init would
// run everything again after the host's DNS servers change, or the VM moves to another host.
func metaData(want *homelabv1.GuestWant) string {
	id := want.GetIdentity()
	return fmt.Sprintf("instance-id: %s-%d\n", cmp.Or(want.GetDiskUuid(), id.GetUuid()), cmp.Or(want.GetDiskGeneration(), id.GetGeneration()))
}

// belongsTo reports whether the meta-data proves that the snippet was written for this guest.
func (s snippet) belongsTo(want *homelabv1.GuestWant) bool {
	text, err := os.ReadFile(s.metaDataFile().local)
	return err == nil && string(text) == metaData(want)
}

// snippetsDir returns a storage's snippets folder.
func snippetsDir(st *homelabv1.Storage) string {
	return cmp.Or(st.GetFolders()["snippets"], filepath.Join(st.GetPath(), "snippets"))
}

func snippetName(id *homelabv1.Identity) string {
	return mark.SnippetName(id.GetFleet(), id.GetGuest(), id.GetGeneration())
}

func (s *site) snippetOf(id *homelabv1.Identity, st *homelabv1.Storage) (snippet, error) {
	name := snippetName(id)
	if !filepath.IsLocal(name) || strings.ContainsRune(name, filepath.Separator) {
		return snippet{}, errdefs.Errorf(errdefs.ErrInvalid, "fleet %q, guest %q", id.GetFleet(), id.GetGuest())
	}
	return s.snippetOn(st, name), nil
}

func (s *site) snippetOn(st *homelabv1.Storage, name string) snippet {
	host := filepath.Join(snippetsDir(st), name)
	return snippet{volume: st.GetName() + ":snippets/" + name, host: host, local: s.host.Path(host)}
}

// snippetVolume finds the snippets in the configuration of any driver.
var snippetVolume = regexp.MustCompile(`[\w.-]+:snippets/[\w.-]+`)

// snippetInUse returns our snippet that the VM's configuration references, or nil if there is none
// on a usable storage. It can differ from snippetOf, because a VM keeps its snippet when the guest
// is renamed or its host uses another snippets storage.
func (s *site) snippetInUse(ctx context.Context, o *homelabv1.Observation, want *homelabv1.GuestWant) (*snippet, error) {
	id := want.GetIdentity()
	config, err := s.driver.Config(ctx, id)
	if errors.Is(err, errdefs.ErrUnsupported) { // assume the guest's current name
		config = []byte(want.GetSnippetsStorage() + ":snippets/" + snippetName(id))
		err = nil
	}
	if err != nil {
		return nil, err
	}

	volumes := snippetVolume.FindAllString(string(config), -1)
	own := mark.OwnSnippet(volumes, id.GetFleet(), id.GetGeneration())
	storage, name := parse.Snippet(own.Volume)
	if name == "" {
		return nil, nil
	}
	st, err := host.UsableStorage(o, storage, "snippets")
	if err != nil {
		return nil, nil //nolint:nilerr // the storage cannot hold a snippet of ours
	}
	snip := s.snippetOn(st, name)
	return &snip, nil
}

// writeUserData writes the snippet, its meta-data and any network data. It does not change an existing VM's snippet:
// a VM without our meta-data would run all of cloud-init again if its user-data changed. If the VM
// does not exist yet, it replaces a snippet from an earlier attempt.
func (s *site) writeUserData(want *homelabv1.GuestWant, snip snippet, key guest.HostKey, network []byte, vmThere bool, e step.Emit) (_ snippet, err error) {
	var custom *cloudinit.Config
	if want.GetCloudInit() != "" {
		if custom, err = cloudinit.ParseFromController(want.GetCloudInit(), want.GetUser()); err != nil {
			return snippet{}, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
		}
	}
	text, err := guest.UserData{
		Hostname: k3s.Hostname(want.GetNodeName()), User: want.GetUser(), HostKey: key, K3s: want.GetK3S(), Custom: custom, Proxy: want.GetProxy(),
		AuthorizedKeys: append(slices.Clone(want.GetAuthorizedKeys()), s.guests.Keys.AgentLine()), AwaitsAgent: guest.BootNeedsAgent(want),
		MountScript: mount.EarlyScript(want.GetMounts(), custom),
	}.Render()
	if err != nil {
		return snippet{}, err
	}

	meta := metaData(want)
	old, err := os.ReadFile(snip.local)
	oldMeta, _ := os.ReadFile(snip.metaDataFile().local) // an unreadable file is rewritten
	unchanged := string(old) == string(text) && string(oldMeta) == meta
	stays := err == nil && (vmThere || unchanged)
	switch {
	case stays && network != nil:
		return snip, snip.networkDataFile().write(network, e)
	case stays:
		return snip, nil
	case err != nil && !os.IsNotExist(err):
		return snippet{}, err
	}

	err = e.Call(step.CallSnippet, []string{"write", snip.host}, func() (int, error) {
		if err := os.MkdirAll(filepath.Dir(snip.local), 0o755); err != nil {
			return 0, err
		}
		if err := durable.Write(snip.metaDataFile().local, []byte(meta)); err != nil {
			return 0, err
		}
		if network != nil {
			if err := durable.Write(snip.networkDataFile().local, network); err != nil {
				return 0, err
			}
		}
		return 0, durable.Write(snip.local, text) // 0600: it holds the guest's private host key
	})
	snip.written = err == nil
	return snip, err
}

// writeRetainedDiskMetaData writes the meta-data for a retained system disk that a VM gets back. It restores the
// disk's instance-id, so that cloud-init does not run again. If the disk belonged to a cluster
// node, it also keeps k3s from starting. It skips a VM without our meta-data.
func (s *site) writeRetainedDiskMetaData(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, placeholder *homelabv1.Identity, e step.Emit) error {
	o := s.observe()
	if _, err := host.UsableStorage(o, want.GetSnippetsStorage(), "snippets"); err != nil {
		return err
	}
	snip, err := s.snippetInUse(ctx, o, want)
	if err != nil {
		return err
	}
	written := snip != nil && snip.belongsTo(want) // before a missing snippet is restored
	if err := s.insertCloudInit(ctx, vm, want, e); err != nil {
		return err
	}
	if snip == nil || written || snip.metaDataFile().isMissing() {
		return nil
	}

	if retained, _ := mark.ParseRetainedDisk(placeholder.GetGuest()); retained.WasK3sNode {
		if err := disableK3sAtBoot(*snip, placeholder.GetUuid(), e); err != nil {
			return err
		}
	}
	return snip.metaDataFile().write([]byte(metaData(want)), e)
}

// disableRestoredK3s keeps the k3s server of a restored VM from starting at the next boot. It skips a VM without our meta-data,
// in which other user-data would make cloud-init run again.
func (s *site) disableRestoredK3s(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	if err := s.insertCloudInit(ctx, vm, want, e); err != nil {
		return err
	}

	snip, err := s.snippetInUse(ctx, s.observe(), want)
	if snip == nil || !slices.Contains(vm.GetSnippets(), snip.metaDataFile().volume) {
		return err
	}
	return disableK3sAtBoot(*snip, fmt.Sprint(vm.GetLastStop().GetEnded().GetSeconds()), e)
}

// disableK3sAtBoot changes the user-data so that the k3s server does not start at the next boot.
func disableK3sAtBoot(snip snippet, id string, e step.Emit) error {
	old, err := os.ReadFile(snip.local)
	if err != nil {
		return err
	}
	text, err := guest.DisableK3sAtBoot(old, id)
	if err != nil {
		return err
	}
	return snip.write(text, e)
}

// restoreSnippets writes the missing snippets of a VM, and updates its network data. Proxmox leaves
// snippets on the old host, and cannot generate the cloud-init drive without them. The instance-id is unchanged, so
// a guest that has booted before ignores the new user-data and keeps its SSH host key.
func (s *site) restoreSnippets(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	snip, err := s.snippetInUse(ctx, s.observe(), want)
	switch {
	case snip == nil:
		return err
	case snip.isMissing():
		err = s.restoreUserData(want, *snip, e)
	case snip.metaDataFile().isMissing() && slices.Contains(vm.GetSnippets(), snip.metaDataFile().volume):
		err = snip.metaDataFile().write([]byte(metaData(want)), e)
	}
	if err != nil {
		return err
	}
	return s.updateNetworkData(want, vm, vm.GetHardware().GetNics(), e)
}

func (s *site) restoreUserData(want *homelabv1.GuestWant, snip snippet, e step.Emit) error {
	id := want.GetIdentity()
	key, err := s.guests.Keys.MakeHostKey(id.GetFleet(), id.GetGuest(), id.GetGeneration())
	if err == nil {
		_, err = s.writeUserData(want, snip, key, nil, true, e)
	}
	return err
}

// remove deletes the snippet with its meta-data and network data.
func (s snippet) remove(e step.Emit) error {
	if s.isMissing() && s.metaDataFile().isMissing() && s.networkDataFile().isMissing() {
		return nil
	}
	return e.Call(step.CallSnippet, []string{"remove", s.host}, func() (int, error) {
		return 0, errors.Join(durable.Remove(s.networkDataFile().local), durable.Remove(s.metaDataFile().local), durable.Remove(s.local))
	})
}

// removeUserData deletes the user-data of a destroyed VM, because it contains that generation's
// private host key. It does nothing if the storage is unavailable.
func (s *site) removeUserData(want *homelabv1.GuestWant, e step.Emit) error {
	st, err := host.UsableStorage(s.observe(), want.GetSnippetsStorage(), "")
	if err != nil || st.GetPath() == "" {
		return nil //nolint:nilerr // the storage cannot be searched for snippets
	}
	snip, err := s.snippetOf(want.GetIdentity(), st)
	if err != nil {
		return err
	}
	return snip.remove(e)
}
