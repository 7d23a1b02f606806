package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// hostileTexts have a special meaning in a file name, an argument, a property or a script.
var hostileTexts = []string{
	"../../etc/cron.d/x", "..", "/etc/passwd", "a/../../b", "a;rm -rf /", "$(id)", "`id`", "a|b", "a&b", "a>b", "a b", "a'b", `a"b`, `a\b`,
	"a\nb", "a\rb", "a\x00b", "a\x1b[2Jb", "a,import-from=/etc/shadow", "--delete", "-x", "--all", "~root", "{a,b}", "a#b", "a?b", "[a]", "!a", "%s%n",
	strings.Repeat("a", 64<<10),
}

// isHarmless reports whether a field may have a hostile text, because the field is only displayed or compared, is quoted by
// YAML, or is meant for a shell.
func isHarmless(f protoreflect.FullName, text string) bool {
	want, known := fieldFormats[f]
	switch {
	case !known || strings.ContainsAny(text, "\x00\x1b\r"):
		return false
	case want.multiline:
		return true
	case len(text) > maxLineBytes || strings.Contains(text, "\n"):
		return false
	case want.pattern == nil:
		return true
	case want.pattern == folder.pattern: // it is only listed
		return text == "/etc/passwd"
	case want.pattern == schedule.pattern: // it is one argument, which Proxmox parses
		return text == "a b" || text == "a/../../b"
	}
	return want.pattern == address.pattern && !strings.HasPrefix(text, "-") && text != ".." && !strings.Contains(text, " ")
}

// forEachFieldWithText calls each once for every string field of a request, with text in that field alone.
func forEachFieldWithText[M proto.Message](t *testing.T, whole M, text string, each func(field protoreflect.FullName, req M)) {
	t.Helper()
	var walk func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor)
	walk = func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			here := append(path[:len(path):len(path)], f)
			switch {
			case f.Message() == m: // a chain, whose links have the same fields
			case f.IsMap() && f.MapValue().Kind() != protoreflect.StringKind:
			case f.Kind() == protoreflect.MessageKind && !f.IsMap() && !strings.HasPrefix(string(f.Message().FullName()), "google."):
				walk(here, f.Message())
			case f.Kind() == protoreflect.StringKind || f.IsMap():
				req := proto.CloneOf(whole)
				m := req.ProtoReflect()
				for _, f := range here[:len(here)-1] {
					if f.IsList() {
						list := m.Mutable(f).List()
						if list.Len() == 0 {
							list.AppendMutable()
						}
						m = list.Get(0).Message()
						continue
					}
					m = m.Mutable(f).Message()
				}

				switch {
				case f.IsMap():
					m.Mutable(f).Map().Set(protoreflect.ValueOfString("name").MapKey(), protoreflect.ValueOfString(text))
				case f.IsList():
					m.Mutable(f).List().Append(protoreflect.ValueOfString(text))
				default:
					m.Set(f, protoreflect.ValueOfString(text))
				}
				each(f.FullName(), req)
			}
		}
	}

	walk(nil, whole.ProtoReflect().Descriptor())
}

// readTree returns the content of all files below a folder.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = fmt.Sprintf("%x", sha256.Sum256(data))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// The test finds every string field of a request through the descriptors. It tries all texts for a create, and only some for
// the other actions, because the fields are checked before the action is read.
func TestHostileTextInAnyFieldIsRefusedWithoutEffect(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dir := filepath.Dir(w.root)
	before := readTree(t, dir)

	n := 0
	for action := range homelabv1.Action_name {
		if action == 0 {
			continue
		}
		whole := w.request(homelabv1.Action(action))
		texts := hostileTexts
		if homelabv1.Action(action) != homelabv1.Action_ACTION_CREATE {
			at := 4 * int(action) % (len(hostileTexts) - 3)
			texts = hostileTexts[at : at+4]
		}

		for _, text := range texts {
			forEachFieldWithText(t, whole, text, func(field protoreflect.FullName, req *agentv1.RunRequest) {
				n++
				if isHarmless(field, text) {
					return
				}

				s := &stream{ctx: t.Context()}
				err := w.svc.Run(req, s)
				if kind := errdefs.KindOf(err); kind != errdefs.ErrInvalid && kind != errdefs.ErrRefused {
					t.Fatalf("%s: %v = %.80q: got %v, want ErrInvalid or ErrRefused", homelabv1.Action(action), field, text, err)
				}
				if len(err.Error()) > 1000 {
					t.Errorf("%s: its error has %v bytes, want at most 1000", field, len(err.Error()))
				}
				if strings.ContainsAny(err.Error(), "\x00\x1b\r") {
					t.Errorf("%s: error = %.80q, want no control character", field, err.Error())
				}
			})
		}
	}

	if n < 20000 {
		t.Errorf("only %d requests were tried", n)
	}
	if len(w.driver.calls) != 0 {
		t.Errorf("qm was called: %v", w.driver.calls)
	}
	if diff := cmp.Diff(before, readTree(t, dir)); diff != "" {
		t.Errorf("files changed: %s", diff)
	}
}

// Every key of fieldFormats must be a field of the protocol.
func TestFieldFormatsNameExistingFields(t *testing.T) {
	there := map[protoreflect.FullName]bool{}
	for _, m := range requests(t) {
		forEachFieldWithText(t, m, "x", func(f protoreflect.FullName, _ proto.Message) { there[f] = true })
	}
	for f := range fieldFormats {
		if !there[f] {
			t.Errorf("there is a shape for %s, and no such field", f)
		}
	}
}

// requests returns a request for each of the agent's methods, by method name.
func requests(t *testing.T) map[string]proto.Message {
	t.Helper()
	all := map[string]proto.Message{}
	for _, f := range []protoreflect.FileDescriptor{agentv1.File_homelab_agent_v1_agent_proto, agentv1.File_homelab_agent_v1_peer_proto} {
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for j := range methods.Len() {
				kind, err := protoregistry.GlobalTypes.FindMessageByName(methods.Get(j).Input().FullName())
				if err != nil {
					t.Fatal(err)
				}
				all[string(methods.Get(j).Name())] = kind.New().Interface()
			}
		}
	}
	return all
}

// The test covers every call except Run, which has its own test, and Observe, which never fails. A new call with a string
// field fails the test until it is added to the table.
func TestHostileTextsInOtherCallsAreRefused(t *testing.T) {
	w := newWorld(t)
	dir := filepath.Dir(w.root)
	w.svc.trust = &trust{}
	calls := map[string]func(proto.Message) error{
		"Exec": func(m proto.Message) error {
			req := m.(*agentv1.ExecRequest)
			if len(req.GetArgv()) == 0 {
				req.Argv = []string{"id"}
			}
			return w.svc.Exec(req, nopExec{})
		},
		"Credentials": func(m proto.Message) error {
			req := m.(*agentv1.CredentialsRequest)
			req.Kind = agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN
			_, err := w.svc.Credentials(t.Context(), req)
			return err
		},
		"MayLeave": func(m proto.Message) error {
			_, err := w.svc.MayLeave(t.Context(), m.(*agentv1.MayLeaveRequest))
			return err
		},
		"Inspect": func(m proto.Message) error {
			_, err := w.svc.Inspect(t.Context(), m.(*agentv1.InspectRequest))
			return err
		},
		"ResolveImage": func(m proto.Message) error {
			_, err := w.svc.ResolveImage(t.Context(), m.(*agentv1.ResolveImageRequest))
			return err
		},
		"ResolveChannel": func(m proto.Message) error {
			_, err := w.svc.ResolveChannel(t.Context(), m.(*agentv1.ResolveChannelRequest))
			return err
		},
		"ListArchives": func(m proto.Message) error {
			_, err := w.svc.ListArchives(t.Context(), m.(*agentv1.ListArchivesRequest))
			return err
		},
		"ProbeAddresses": func(m proto.Message) error {
			_, err := w.svc.ProbeAddresses(t.Context(), m.(*agentv1.ProbeAddressesRequest))
			return err
		},
		"CheckCluster": func(m proto.Message) error {
			_, err := w.svc.CheckCluster(t.Context(), m.(*agentv1.CheckClusterRequest))
			return err
		},
		"ReadWorkloads": func(m proto.Message) error {
			_, err := w.svc.ReadWorkloads(t.Context(), m.(*agentv1.ReadWorkloadsRequest))
			return err
		},
		"ListSnapshots": func(m proto.Message) error {
			_, err := w.svc.ListSnapshots(t.Context(), m.(*agentv1.ListSnapshotsRequest))
			return err
		},
		"DeleteSnapshot": func(m proto.Message) error {
			_, err := w.svc.DeleteSnapshot(t.Context(), m.(*agentv1.DeleteSnapshotRequest))
			return err
		},
		"GetSnapshot": func(m proto.Message) error { return w.svc.GetSnapshot(m.(*agentv1.GetSnapshotRequest), nil) },
		"PutSnapshot": func(m proto.Message) error {
			return w.svc.PutSnapshot(headOnly[agentv1.PutSnapshotRequest, agentv1.PutSnapshotResponse]{head: m.(*agentv1.PutSnapshotRequest)})
		},
		"KeepBackup": func(m proto.Message) error {
			return w.svc.KeepBackup(headOnly[agentv1.KeepBackupRequest, agentv1.KeepBackupResponse]{head: m.(*agentv1.KeepBackupRequest)})
		},
		"ListBackups": func(m proto.Message) error {
			_, err := w.svc.ListBackups(t.Context(), m.(*agentv1.ListBackupsRequest))
			return err
		},
		"BackUpGuest": func(m proto.Message) error { return w.svc.BackUpGuest(m.(*agentv1.BackUpGuestRequest), nil) },
		"CopyFiles":   func(m proto.Message) error { return w.svc.CopyFiles(m.(*agentv1.CopyFilesRequest), nil) },
		"CheckRestore": func(m proto.Message) error {
			_, err := w.svc.CheckRestore(t.Context(), m.(*agentv1.CheckRestoreRequest))
			return err
		},
		"EndCopy": func(m proto.Message) error {
			_, err := w.svc.EndCopy(t.Context(), m.(*agentv1.EndCopyRequest))
			return err
		},
		"SearchFileLists": func(m proto.Message) error {
			_, err := w.svc.SearchFileLists(t.Context(), m.(*agentv1.SearchFileListsRequest))
			return err
		},
		"CompareFolder": func(m proto.Message) error {
			_, err := w.svc.CompareFolder(t.Context(), m.(*agentv1.CompareFolderRequest))
			return err
		},
		"PruneFileLists": func(m proto.Message) error {
			_, err := w.svc.PruneFileLists(t.Context(), m.(*agentv1.PruneFileListsRequest))
			return err
		},
		"CountFiles": func(m proto.Message) error {
			_, err := w.svc.CountFiles(t.Context(), m.(*agentv1.CountFilesRequest))
			return err
		},
		"GetBackup": func(m proto.Message) error { return w.svc.GetBackup(m.(*agentv1.GetBackupRequest), nil) },
		"SetTrust": func(m proto.Message) error {
			_, err := w.svc.SetTrust(t.Context(), m.(*agentv1.SetTrustRequest))
			return err
		},
		"Pull": func(m proto.Message) error {
			return (&peerService{service: w.svc}).Pull(m.(*agentv1.PullRequest), nil)
		},
	}

	before := readTree(t, dir)
	n := 0
	for name, m := range requests(t) {
		if name == "Run" || name == "Observe" {
			continue
		}
		for _, text := range hostileTexts {
			forEachFieldWithText(t, m, text, func(field protoreflect.FullName, req proto.Message) {
				// A command's arguments arrive as they are, and are quoted.
				if field == "homelab.agent.v1.ExecRequest.argv" || isHarmless(field, text) {
					return
				}

				n++
				if calls[name] == nil {
					t.Fatalf("%s takes texts and is not tried here", name)
				}
				err := calls[name](req)
				if !errors.Is(err, errdefs.ErrInvalid) {
					t.Fatalf("%v, %v = %.80q: got %v, want ErrInvalid", name, field, text, err)
				}
				if len(err.Error()) > 1000 {
					t.Fatalf("%v, %v = %.80q: its error has %v bytes, want at most 1000", name, field, text, len(err.Error()))
				}
			})
		}
	}

	if n < 1000 {
		t.Errorf("requests tried = %v, want at least 1000", n)
	}
	expect.None(t, "driver's calls", w.driver.calls)
	if diff := cmp.Diff(before, readTree(t, dir)); diff != "" {
		t.Errorf("files changed: %s", diff)
	}
}

// The guest is not probed, but the rest of the observation is returned.
func TestObserveSkipsProbesWithHostileText(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.startGuestSSH(func(c sshtest.Command) int { t.Errorf("ran %q", c.Line); return 0 })

	n := 0
	for _, text := range hostileTexts {
		whole := &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: w.want(), Cluster: true}}}
		forEachFieldWithText(t, whole, text, func(field protoreflect.FullName, req *agentv1.ObserveRequest) {
			if isHarmless(field, text) {
				return
			}

			n++
			isHostFile := len(req.GetFiles()) > 0 // it is no part of a probe
			if isHostFile {
				req.Looks = nil
			}
			r, err := w.svc.Observe(t.Context(), req)
			if err != nil {
				t.Fatalf("%v = %.80q: Observe: %v", field, text, err)
			}
			if isHostFile && len(r.GetObservation().GetUnreadableFiles()) != 1 {
				t.Fatalf("%v = %.80q: the file counts as readable", field, text)
			}
			if got := r.GetObservation().GetVmsKnown(); !fact.IsYes(got) {
				t.Fatalf("%v = %.80q: VMs known = %v, want yes", field, text, got)
			}
			for _, l := range r.GetObservation().GetLooks() {
				if got := l.GetSsh(); got.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
					t.Fatalf("%v = %.80q: SSH = %v, want unknown", field, text, got)
				}
				if got := l.GetK3S().GetLooked(); got.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
					t.Fatalf("%v = %.80q: k3s looked = %v, want unknown", field, text, got)
				}
				if len(l.GetSsh().GetReason()) > 1000 {
					t.Fatalf("%v = %.80q: the reason has %v bytes, want at most 1000", field, text, len(l.GetSsh().GetReason()))
				}
			}
		})
	}

	if n < 1000 {
		t.Errorf("only %d were tried", n)
	}
}

// nopExec is a stream without a receiver.
type nopExec struct {
	agentv1.AgentService_ExecServer
}

func (nopExec) Context() context.Context { return context.Background() }

func TestCheckFieldsAcceptsRealisticValues(t *testing.T) {
	w := newWorld(t)
	req := w.request(homelabv1.Action_ACTION_JOIN)
	req.Want.Hardware.Pci = []string{"0000:b3:00.0,pcie=1", "mapping=gpu,mdev=nvidia-63"}
	req.Want.Hardware.Usb = []string{"18d1:9302", "1-1.2,usb3=1"}
	req.Want.Hardware.Hookscript = "local:snippets/hook.sh"
	req.Want.Hardware.Machine = "pc-q35-9.0+pve1"
	req.Want.Hardware.Tags = []string{"k3s", "a+b"}
	req.Want.Hardware.Dns = []string{"::1", "192.168.4.1"}
	req.Want.KnownAddresses = []string{"fe80::1", "10.0.0.1"}
	req.Want.Hardware.Nics[0].Subnet = "2001:db8::/64"
	req.Want.Hardware.Nics[0].Gateway = "2001:db8::1"
	req.Want.Verify = []string{"test -e /etc/x && echo \"$(id)\"\ntrue"}
	req.Want.AuthorizedKeys = []string{`from="10.0.0.0/8" ssh-ed25519 AAAA me & you`}
	req.Want.Image.Url = "https://user:p%40ss@cloud.example/a%20b/img?x=1&y=$z"
	req.Soak = durationpb.New(1)
	req.K3S = &homelabv1.K3SWant{
		Version: "v1.35.0+k3s1", ServerUrl: "https://[2001:db8::1]:6443", TlsSans: []string{"*.k3s.example", "10.0.0.1"},
		ConfigYaml: "disable: [traefik]\n", Labels: []string{"example.org/gpu=a100", "x="}, Script: "https://get.k3s.io", Binary: "file:/var/lib/x/k3s",
	}
	req.Member = &homelabv1.MemberRef{Node: "k3s-1.example.org", EtcdName: "k3s-1-0a1b2c3d", EtcdId: "8e9e05c52164694d", Addresses: []string{"10.0.0.1"}}

	if err := checkFields(req); err != nil {
		t.Error(err)
	}
}

func TestImageSourcesAreLimitedToFileRootsAndWeb(t *testing.T) {
	w := newWorld(t)
	dir := filepath.Dir(w.root)
	w.writeFile("../outside.img", string(imageFile()))
	if err := os.Symlink(filepath.Join(dir, "outside.img"), filepath.Join(w.cfg.FileRoots[0], "link.img")); err != nil {
		t.Fatal(err)
	}
	before := readTree(t, dir)
	for _, url := range []string{
		"file:" + filepath.Join(dir, "outside.img"), "file:" + w.cfg.FileRoots[0] + "/../outside.img", "file:" + w.cfg.FileRoots[0] + "/link.img",
		"file:../outside.img", "file:///etc/passwd", "/etc/passwd", "../../etc/passwd", "ftp://127.0.0.1/x", "data:,x", "$(id)", "https:///x", "http://[::1", "unix:///run/x",
	} {
		req := w.request(homelabv1.Action_ACTION_FETCH)
		req.Image.Url = url
		if _, err := w.runStep(req); err == nil {
			t.Errorf("%s was fetched", url)
		}
	}
	after := readTree(t, dir)
	delete(after, filepath.Join(w.cfg.State, "fence.json")) // the steps were begun
	if diff := cmp.Diff(before, after); diff != "" {
		t.Errorf("files changed: %s", diff)
	}
}
