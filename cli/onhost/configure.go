package onhost

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
)

// The default ports on a host.
const (
	AgentPort            uint16 = 8400
	AgentGossipPort      uint16 = 7946
	ControllerGossipPort uint16 = 7947
)

// Settings are the keys of a daemon's configuration that hlctl changes. Empty ones stay as they are.
type Settings struct {
	Name      string          `yaml:"name,omitempty"`
	Advertise string          `yaml:"advertise,omitempty"`
	Seeds     []string        `yaml:"seeds,omitempty,flow"`
	Sections  backup.Sections `yaml:",inline"`
	// OwnStore removes the key etcd.
	OwnStore bool `yaml:"-"`
}

// Configure changes the configuration of the agent or the controller, and keeps the rest of the file.
func (r Root) Configure(ctx context.Context, file string, set Settings) error {
	text, err := r.ReadFile(ctx, file)
	if err != nil {
		return err
	}
	changed, err := set.applyTo([]byte(text))
	if err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "%s on the host: %w; correct it there", file, err)
	}
	mode := fs.FileMode(0o600)
	if file == ControllerConfig {
		mode = 0o644 // the controller's own user reads it
	}
	return r.Put(ctx, file, mode, bytes.NewReader(changed), int64(len(changed)))
}

func (s Settings) applyTo(text []byte) ([]byte, error) {
	var doc, changes yaml.Node
	if err := errors.Join(yaml.Unmarshal(text, &doc), changes.Encode(s)); err != nil {
		return nil, err
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		return nil, errors.New("the file has no settings")
	}

	top := doc.Content[0]
	for pair := range slices.Chunk(changes.Content, 2) {
		*client.EnsureKey(top, pair[0].Value) = *pair[1]
	}
	if s.OwnStore {
		at := slices.Index(top.Content, client.EnsureKey(top, "etcd"))
		top.Content = slices.Delete(top.Content, at-1, at+1)
	}
	return yaml.Marshal(&doc)
}

// UsableSections returns the sections that are on in the controller's configuration, except those that name a missing file.
func (r Root) UsableSections(ctx context.Context) (usable []backup.Section, err error) {
	text, err := r.ReadFile(ctx, ControllerConfig)
	if err != nil {
		return nil, err
	}
	var has backup.Sections
	if err := yaml.Unmarshal([]byte(text), &has); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s on the host: %w; correct it there", ControllerConfig, err)
	}

	for _, section := range has.Enabled() {
		switch err := r.findFiles(ctx, has.Paths(section)); {
		case err == nil:
			usable = append(usable, section)
		case !IsExitError(err):
			return nil, err
		}
	}
	return usable, nil
}

// findFiles fails if a file of the controller's configuration is missing.
func (r Root) findFiles(ctx context.Context, paths map[string]*string) error {
	for _, named := range paths {
		file := *named
		if !path.IsAbs(file) {
			file = path.Join(path.Dir(ControllerConfig), file)
		}
		if _, err := r.Query(ctx, "test", "-e", file); err != nil {
			return err
		}
	}
	return nil
}
