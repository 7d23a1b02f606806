package image

import (
	"context"
	"net/http"
	"path"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// ResolveChannel returns the k3s version that a channel server names for a channel, or "" if it has no such channel.
// The server redirects to the release's web page, whose address ends with the version. That page is not read.
func (s *Store) ResolveChannel(ctx context.Context, server string, channel k3s.Channel) (version string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, server+"/"+string(channel), nil)
	if err != nil {
		return "", err
	}

	client := *s.client
	client.CheckRedirect = func(next *http.Request, via []*http.Request) error {
		if v, err := k3s.ParseVersion(path.Base(next.URL.Path)); err == nil {
			version = v.String()
			return http.ErrUseLastResponse
		}
		return checkRedirect(next, via)
	}

	resp, err := client.Do(req)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "%s: %w", req.URL.Host, withoutURL(err))
	}
	defer resp.Body.Close()
	if version == "" && resp.StatusCode != http.StatusNotFound {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "%s returned %s instead of a release", req.URL.Host, resp.Status)
	}
	return version, nil
}
