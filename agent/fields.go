package agent

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/calendar"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// fieldFormat is the allowed format of a string field.
type fieldFormat struct {
	pattern     *regexp.Regexp // nil allows any line
	description string         // describes the format in error messages
	multiline   bool           // allows several lines
	maxBytes    int            // bytes; 0 for the usual limit
}

// Request fields end up in file names, qm arguments, comma-separated properties and scripts. Each
// use quotes or compares its value. These formats are an additional defence: they reject any value
// that could be read as more than a name. A field that is not in fieldFormats must be a word.
var (
	word          = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9_:.@*+=][A-Za-z0-9_:.@*+=-]*$`), description: "a name"}
	line          = fieldFormat{description: "one line"}
	text          = fieldFormat{description: "text", multiline: true}
	content       = fieldFormat{description: "text", multiline: true, maxBytes: k3s.MaxManifestBytes}
	address       = fieldFormat{pattern: regexp.MustCompile(`^[^-\s][^\s]*$`), description: "an address"}
	prefix        = fieldFormat{pattern: regexp.MustCompile(`^[0-9A-Fa-f:.]+/[0-9]{1,3}$`), description: "an address with its prefix length"}
	prefixOrDHCP  = fieldFormat{pattern: regexp.MustCompile(`^(dhcp|[0-9A-Fa-f:.]+/[0-9]{1,3})$`), description: "an address with its prefix length, or dhcp"}
	device        = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_:.,;=+-]*$`), description: "a device"}
	snippetVolume = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]*:snippets/[A-Za-z0-9_][A-Za-z0-9_.-]*$`), description: "a snippet's volume"}
	taint         = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_./-]*(=[A-Za-z0-9_.-]*)?:[A-Za-z]+$`), description: "a taint"}
	k3sFile       = fieldFormat{pattern: regexp.MustCompile(`^/(etc/rancher/k3s/registries\.yaml|etc/default/k3s(-agent)?|var/lib/rancher/k3s/agent/images/[A-Za-z0-9][A-Za-z0-9_.-]*|etc/sysctl\.d/90-hl-k3s\.conf|var/lib/rancher/k3s/server/manifests/hl-[a-z0-9-]+\.yaml)$`), description: "a file of k3s"}
	folder        = fieldFormat{pattern: diskslot.MountPath, description: "a folder"}
	variable      = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z_]+=`), description: "a variable with its value"}
	label         = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_./-]*=[A-Za-z0-9_.-]*$`), description: "a label"}
	schedule      = fieldFormat{pattern: calendar.Characters, description: "a schedule"}
	retention     = fieldFormat{pattern: regexp.MustCompile(`^keep-[a-z0-9=,-]+$`), description: "a retention"}

	annotation = fieldFormat{pattern: regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_./-]*=`), description: "an annotation", multiline: true}
)

var fieldFormats = map[protoreflect.FullName]fieldFormat{
	// These are only displayed or compared, never used as a path or an argument.
	"homelab.v1.Step.id":                                line,
	"homelab.v1.Step.after":                             line,
	"homelab.v1.Step.despite":                           line,
	"homelab.v1.Step.reason":                            line,
	"homelab.v1.Step.deletes":                           line,
	"homelab.v1.Step.lost_claims":                       line,
	"homelab.agent.v1.ReadWorkloadsRequest.lost_claims": line,
	"homelab.v1.Outage.lost_claims":                     line,
	"homelab.v1.Step.retained_mounts":                   line,
	"homelab.v1.Outage.retained_mounts":                 line,
	"homelab.v1.Step.quorum":                            line,
	"homelab.agent.v1.StorageNeed.what":                 line,
	"homelab.v1.Volume.volid":                           line,
	"homelab.v1.Loss.snapshots":                         line,
	"homelab.v1.Snapshot.volumes":                       line,
	"homelab.v1.KeptDisk.claims":                        line,
	"homelab.v1.KeptDisk.held":                          line,
	"homelab.v1.Loss.claims":                            line,
	"homelab.v1.K3sWant.applied_keys":                   line,
	"homelab.v1.K3sWant.applied_labels":                 line,
	"homelab.v1.Change.from":                            line,
	"homelab.v1.Change.to":                              line,

	"homelab.agent.v1.RunRequest.bootstrap_refusal": line,

	"homelab.v1.Fact.reason":             line,
	"homelab.v1.Packages.names":          line,
	"homelab.v1.Packages.versions":       line,
	"homelab.v1.Packages.running_kernel": line,
	"homelab.v1.Packages.next_kernel":    line,
	"homelab.v1.Packages.kernel":         line,
	"homelab.v1.Packages.removals":       line,
	"homelab.v1.Packages.new_release":    line,
	"homelab.v1.Packages.reboot_needed":  line,
	"homelab.v1.Packages.old_kernel":     line,

	"homelab.v1.Packages.boot_obstacle":    line,
	"homelab.v1.Packages.locked_by":        line,
	"homelab.v1.Packages.not_offered":      line,
	"homelab.v1.Packages.unneeded_kernels": line,

	// The agent parses this key before it uses it.
	"homelab.agent.v1.RunRequest.authorizes_key": line,

	// qm options by name. The driver rejects the forbidden ones.
	"homelab.v1.Hardware.options": line,
	"homelab.v1.Disk.options":     device,
	"homelab.v1.Nic.options":      device,

	"homelab.agent.v1.LookRequest.folders": folder,
	"homelab.v1.GuestWant.mounts":          folder,
	// A script gets these as quoted arguments, and only tests them.
	"homelab.agent.v1.LookRequest.volume_folders": line,
	// The agent's file roots limit this path.
	"homelab.agent.v1.LookRequest.registries_file": line,

	"homelab.v1.Nic.address":         prefix,
	"homelab.v1.Nic.next_address":    prefixOrDHCP,
	"homelab.v1.Nic.subnet":          prefix,
	"homelab.v1.Hardware.machine":    device,
	"homelab.v1.Hardware.pci":        device,
	"homelab.v1.Hardware.usb":        device,
	"homelab.v1.Hardware.hookscript": snippetVolume,
	"homelab.v1.Step.swept_snippets": snippetVolume,
	"homelab.v1.Step.snippet":        snippetVolume,

	"homelab.v1.ImageSource.url":           address,
	"homelab.v1.ImageSource.mirrors":       address,
	"homelab.v1.ImageSource.checksums_url": address,
	"homelab.v1.K3sWant.server_url":        address,
	"homelab.v1.K3sWant.script":            address,
	"homelab.v1.K3sWant.binary":            address,
	"homelab.v1.K3sWant.releases":          address,
	"homelab.v1.K3sWant.images":            address,
	"homelab.agent.v1.ImagePeer.address":   address,

	"homelab.agent.v1.CredentialsRequest.external_server": address,
	"homelab.trust.v1.ControllerAddress.address":          address,
	"homelab.trust.v1.ControllerAddress.enrol":            address,

	// checkTargets limits these paths, and scripts get them as quoted arguments.
	"homelab.v1.RestoreTarget.name":   line,
	"homelab.v1.RestoreTarget.claim":  line,
	"homelab.v1.RestoreTarget.mount":  line,
	"homelab.v1.RestoreTarget.volume": line,
	"homelab.v1.RestoreTarget.path":   line,
	"homelab.v1.RestoreTarget.source": line,

	"homelab.v1.VmRestore.archive":             address,
	"homelab.v1.VmRestore.mark":                line, // it is only compared
	"homelab.v1.VmRestore.host_access":         line, // it is only compared
	"homelab.v1.FileRestore.archive":           address,
	"homelab.v1.RestoreTarget.earlier_archive": line, // it is only displayed

	"homelab.v1.RestoreTarget.archive": line, // it is only displayed
	"homelab.v1.SavedFolder.volid":     line, // it is only compared
	"homelab.v1.SavedFolder.path":      line, // it is only compared

	"homelab.agent.v1.CheckRestoreRequest.other_claims": line, // it is only compared
	"homelab.agent.v1.BackupStart.volid":                line, // it is only compared
	"homelab.agent.v1.SavedPath.path":                   line, // it is only compared
	"homelab.agent.v1.SearchFileListsRequest.path":      line, // find gets it as an absolute path

	"homelab.v1.BackupJob.schedule":  schedule,
	"homelab.v1.BackupJob.retention": retention,
	// These are arguments of their own.
	"homelab.v1.BackupJob.notes_template":                line,
	"homelab.v1.BackupJob.comment":                       line,
	"homelab.v1.BackupJob.fleecing":                      device,
	"homelab.v1.BackupJob.mount_point":                   line,
	"homelab.agent.v1.BackUpGuestRequest.notes_template": line,

	"homelab.agent.v1.CountFilesRequest.folders":             text, // it is only compared
	"homelab.agent.v1.PruneFileListsRequest.listed_storages": line, // it is only compared
	"homelab.v1.FileLoss.name":                               text, // the agent does not use it
	"homelab.v1.FileLoss.folder":                             text, // the agent does not use it

	"homelab.v1.ArchiveChange.words": address,
	"homelab.v1.ArchiveChange.tag":   address,
	"homelab.v1.JudgedArchive.words": line, // it is only compared
	"homelab.v1.JudgedArchive.volid": address,
	"homelab.v1.JudgedArchive.mark":  line, // it is only compared
	"homelab.v1.JudgedArchive.notes": text, // it is only compared

	// openBackupDestination limits these paths.
	"homelab.v1.BackupPlace.folder":         line,
	"homelab.v1.BackupPlace.s3_credentials": line,
	"homelab.v1.BackupPlace.s3_url":         address,

	// These are written into files as quoted YAML strings.
	"homelab.v1.GuestWant.authorized_keys": line,
	"homelab.v1.GuestWant.host_keys":       line,

	"homelab.agent.v1.CredentialsRequest.external_host_key": line,

	"homelab.v1.GuestWant.proxy":     variable,
	"homelab.v1.K3sWant.labels":      label,
	"homelab.v1.K3sWant.taints":      taint,
	"homelab.v1.K3sWant.config_yaml": text,
	"homelab.v1.K3sFile.path":        k3sFile,
	"homelab.v1.K3sFile.source":      address,
	"homelab.v1.K3sFile.text":        content,

	"homelab.agent.v1.RunRequest.returning_taints": taint,
	"homelab.agent.v1.RunRequest.node_annotations": annotation,

	// Package cloudinit validates this field.
	"homelab.v1.GuestWant.cloud_init": text,
	// The Spec's verify commands are meant for a shell.
	"homelab.v1.GuestWant.verify": text,
}

// Maximum lengths of a field, in bytes.
const (
	maxLineBytes = 16 << 10
	maxTextBytes = 1 << 20
)

// checkFields returns ErrInvalid if any string in m or its nested messages has the wrong format.
func checkFields(m proto.Message) error { return checkMessageFields(m.ProtoReflect(), "") }

func checkMessageFields(m protoreflect.Message, path string) error {
	var err error
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		at := path + string(f.Name())
		switch {
		case f.IsMap():
			v.Map().Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
				if name := key.String(); !word.matches(name) {
					err = errdefs.Errorf(errdefs.ErrInvalid, "%s: %s is not %s", at, quoteForError(name), word.description)
				} else {
					err = checkFieldText(f, value.String(), at+"."+name)
				}
				return err == nil
			})
		case f.IsList():
			for i := range v.List().Len() {
				if err = checkFieldValue(f, v.List().Get(i), fmt.Sprintf("%s[%d]", at, i)); err != nil {
					break
				}
			}
		default:
			err = checkFieldValue(f, v, at)
		}
		return err == nil
	})
	return err
}

func checkFieldValue(f protoreflect.FieldDescriptor, v protoreflect.Value, at string) error {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return checkMessageFields(v.Message(), at+".")
	case protoreflect.StringKind:
		return checkFieldText(f, v.String(), at)
	default:
	}
	return nil
}

func checkFieldText(f protoreflect.FieldDescriptor, s, at string) error {
	want, known := fieldFormats[f.FullName()]
	if !known {
		want = word
	}
	if s != "" && !want.matches(s) {
		return errdefs.Errorf(errdefs.ErrInvalid, "%s: %s is not %s", at, quoteForError(s), want.description)
	}
	return nil
}

func (w fieldFormat) matches(s string) bool {
	longest := maxLineBytes
	if w.multiline {
		longest = maxTextBytes
	}
	switch {
	case len(s) > cmp.Or(w.maxBytes, longest):
		return false
	case strings.IndexFunc(s, func(r rune) bool { return unicode.IsControl(r) && !(w.multiline && (r == '\n' || r == '\t')) }) >= 0:
		return false
	case w.pattern == nil:
		return true
	}
	return w.pattern.MatchString(s) && strings.Trim(s, ".") != "" // reject "." and ".."
}

// quoteForError quotes and truncates an arbitrary string for an error message.
func quoteForError(s string) string {
	const most = 80
	if len(s) > most {
		return fmt.Sprintf("%q…", s[:most])
	}
	return fmt.Sprintf("%q", s)
}
