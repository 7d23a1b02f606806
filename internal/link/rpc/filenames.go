package rpc

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/redact"
)

// The names of files in a volume come from inside a guest, so a viewer gets none.

// The descriptions of the requests that work on files begin with these words.
const (
	restoreFiles = "restore files"
	testFiles    = "test volumes"
)

// IsAboutFiles reports whether the events of a run can name files.
func IsAboutFiles(run *controllerv1.RunRecord) bool {
	return strings.HasPrefix(run.GetWhat(), restoreFiles) || strings.HasPrefix(run.GetWhat(), testFiles)
}

// hideFileNames removes the names of files from a message and from all messages in it. For events, see IsAboutFiles.
func hideFileNames(root protoreflect.Message) {
	_ = protorange.Range(root, func(at protopath.Values) error { // the function returns no error
		if m, isMessage := at.Index(-1).Value.Interface().(protoreflect.Message); isMessage {
			hideOwnFileNames(m.Interface())
		}
		return nil
	})
}

func hideOwnFileNames(message protoreflect.ProtoMessage) {
	switch m := message.(type) {
	case *controllerv1.RunRecord:
		m.What = withoutTargets(m.GetWhat())
	case *controllerv1.GoalStatus:
		m.What = withoutTargets(m.GetWhat())
	case *homelabv1.Step:
		if m.GetFiles() != nil {
			m.Files = nil
			m.Reason = ""
		}
	case *homelabv1.SetAsideFiles:
		m.Target = redact.Hidden
		if m.GetFiles() != "" {
			m.Files = m.GetEntry()
		}
	case *homelabv1.VolumeTest:
		if slices.ContainsFunc(m.GetContent().GetDamaged(), func(name string) bool { return strings.Contains(m.GetReason(), name) }) {
			m.Reason = "a database is damaged"
		}
		m.Accepted = nil
		m.Databases = nil
	case *homelabv1.VolumeContent:
		m.Damaged = slices.Repeat([]string{redact.Hidden}, len(m.GetDamaged()))
		m.Databases = nil
	}
}

func withoutTargets(what string) string {
	if strings.HasPrefix(what, restoreFiles) {
		return restoreFiles
	}
	return what
}
