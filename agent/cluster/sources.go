package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/homeiac/homelab/agent/image"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// source is a path or URL of a k3s file, with the Spec key that sets it.
type source struct{ key, from string }

const scriptKey = "k3s.source.script"

// sourcesOf returns the sources of a k3s release: script, binary and images.
func sourcesOf(want *homelabv1.K3SWant) []source {
	return []source{{scriptKey, want.GetScript()}, {"k3s.source.binary", want.GetBinary()}, {"k3s.source.images", want.GetImages()}}
}

// hostSources reads the files of k3s on this host, from where the Spec says. It needs no guest.
type hostSources struct {
	files    *image.Store
	releases image.Releases
	k3s      *homelabv1.K3SWant
}

func (s *Steps) sources(req *agentv1.RunRequest) hostSources {
	return hostSources{s.Files, s.Releases, req.GetK3S()}
}

// findAll returns the total size of the files that the host copies into the guest, and any
// problems with them.
func (h hostSources) findAll(ctx context.Context, host string) (bytes int64, faults []string) {
	sources := sourcesOf(h.k3s)
	for _, f := range h.k3s.GetFiles() {
		sources = append(sources, source{"for " + f.GetPath(), f.GetSource()})
	}

	for _, src := range sources {
		size, fault := h.find(ctx, src, host)
		bytes += size
		if fault != "" {
			faults = append(faults, fault)
		}
	}

	if len(faults) == 0 {
		if _, err := h.fetchInstallScript(ctx); err != nil {
			faults = append(faults, err.Error())
		}
	}
	return bytes, faults
}

// find returns the size of a release file in bytes (0 if unknown), or the problem with it.
func (h hostSources) find(ctx context.Context, src source, host string) (size int64, fault string) {
	if src.from == "" {
		return 0, ""
	}

	version := h.k3s.GetVersion()
	f, size, err := h.open(ctx, src)
	path, local := image.LocalPath(src.from)
	switch {
	case err != nil && local:
		return 0, fmt.Sprintf("host %s: %v (%s)\nto copy the file to the host: scp %s root@%[1]s:%[4]s", host, err, src.key, path)
	case err != nil:
		return 0, fmt.Sprintf("host %s cannot fetch %s (%s): %v\ncheck the URL and the host's network, or use a local file that all hosts have", host, image.MaskURL(src.from), src.key, err)
	}
	defer f.Close()

	if !local || src.key != "k3s.source.binary" {
		return size, ""
	}
	// The k3s binary contains its version as plain text, outside its compressed payload.
	switch found, err := streamContains(f, version); {
	case err != nil:
		return 0, fmt.Sprintf("host %s cannot read %s (%s): %v", host, path, src.key, err)
	case !found:
		return 0, fmt.Sprintf("%s on host %s is not k3s %s (%s)\nreplace it with the binary of that version, for example: scp k3s root@%[2]s:%[1]s", path, host, version, src.key)
	}
	return size, ""
}

// open opens a source. It prefers the host's copy of the install script, which needs no internet.
func (h hostSources) open(ctx context.Context, src source) (io.ReadCloser, int64, error) {
	if sha256 := h.k3s.GetRelease().GetScriptSha256(); src.key == scriptKey && sha256 != "" {
		if f, size, err := h.releases.Open(h.k3s.GetVersion(), sha256); err == nil {
			return f, size, nil
		}
	}
	return h.files.Open(ctx, src.from)
}

// maxScript is the maximum size of an install script in bytes. The official script has 40 kB.
const maxScript = 1 << 20

// fetchInstallScript returns the install script. The agent fetches it instead of the guest, so it does not
// depend on the guest's internet access and can be checked before it runs.
func (h hostSources) fetchInstallScript(ctx context.Context) ([]byte, error) {
	from := h.k3s.GetScript()
	if from == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "k3s.source has no install script")
	}
	f, _, err := h.open(ctx, source{scriptKey, from})
	if err != nil {
		return nil, fmt.Errorf("k3s install script: %w", err)
	}
	defer f.Close()

	text, err := io.ReadAll(io.LimitReader(f, maxScript+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("k3s install script: %w", err)
	case len(text) > maxScript:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "k3s install script: it is larger than %d bytes", maxScript)
	case !bytes.HasPrefix(text, []byte("#!")):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "k3s install script: the file from %s is not a script", image.MaskURL(from))
	}
	return text, nil
}

// streamContains reports whether the stream r contains text.
func streamContains(r io.Reader, text string) (bool, error) {
	seen := make([]byte, 0, 1<<20)
	for {
		n, err := r.Read(seen[len(seen):cap(seen)])
		seen = seen[:len(seen)+n]
		switch {
		case bytes.Contains(seen, []byte(text)):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}
		end := seen[max(0, len(seen)-len(text)+1):] // a match may span two reads
		seen = seen[:copy(seen, end)]
	}
}
