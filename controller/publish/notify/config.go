package notify

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Config names the notification services, the quiet hours and the heartbeat.
type Config struct {
	// URLs are services in the syntax of shoutrrr, such as ntfy://ntfy.sh/topic.
	URLs []string `yaml:"urls"`
	// URLFiles are files with one URL on each line, for URLs that contain a secret.
	URLFiles []string `yaml:"urlFiles"`
	// Quiet is a part of the day (22:00-07:00, local time) in which only an outage of Kubernetes is sent.
	Quiet string `yaml:"quiet"`
	// Heartbeat is a secret URL that is requested about once a minute. HeartbeatFile is a file that has it instead.
	Heartbeat     string `yaml:"heartbeat"`
	HeartbeatFile string `yaml:"heartbeatFile"`
}

// IsEnabled reports whether any service is configured.
func (c Config) IsEnabled() bool { return len(c.URLs)+len(c.URLFiles) > 0 }

// Check makes the paths absolute, and adds an error to f for each wrong setting. The errors never quote a URL.
func (c *Config) Check(f *config.File) {
	for i := range c.URLFiles {
		f.ResolvePaths(&c.URLFiles[i])
	}
	for i, u := range c.URLs {
		if _, err := newService(u); err != nil {
			f.Errorf("notify.urls", "entry %d: %v", i+1, err)
		}
	}

	if _, err := parseQuiet(c.Quiet); err != nil {
		f.Errorf("notify.quiet", "%v", err)
	}

	switch {
	case strings.Contains(c.HeartbeatFile, "://"):
		f.Errorf("notify.heartbeatFile", "must be the path of a file that contains the URL; to set the URL directly, use notify.heartbeat")
	case c.Heartbeat != "" && c.HeartbeatFile != "":
		f.Errorf("notify.heartbeatFile", "conflicts with notify.heartbeat; set only one of them")
	case c.Heartbeat != "" && !isHTTP(c.Heartbeat):
		f.Errorf("notify.heartbeat", "%v", errHeartbeatURL)
	}
	f.ResolvePaths(&c.HeartbeatFile)
}

// CheckFiles returns an error if one of the files cannot be used.
func (c Config) CheckFiles() error {
	if _, err := c.services(); err != nil {
		return err
	}
	_, err := c.heartbeatURL()
	return err
}

var errHeartbeatURL = errors.New("write one URL that begins with https:// or http://")

func isHTTP(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != ""
}

// heartbeatURL returns the URL of Heartbeat or HeartbeatFile, or "" if neither is set.
func (c Config) heartbeatURL() (string, error) {
	if c.HeartbeatFile == "" {
		return c.Heartbeat, nil
	}
	text, err := textfile.Read(c.HeartbeatFile)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "notify.heartbeatFile: %w", err)
	}
	address := strings.TrimSpace(string(text))
	if !isHTTP(address) {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "notify.heartbeatFile: %s: %w", c.HeartbeatFile, errHeartbeatURL)
	}
	return address, nil
}

// services returns the services of URLs and URLFiles.
func (c Config) services() ([]service, error) {
	urls := slices.Clone(c.URLs)
	for _, file := range c.URLFiles {
		text, err := textfile.ReadRaw(file)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "notify.urlFiles: %w", err)
		}
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if line != "" && line[0] != '#' {
				urls = append(urls, line)
			}
		}
	}

	var list []service
	for i, u := range urls {
		s, err := newService(u)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "notify: URL %d: %w", i+1, err)
		}
		list = append(list, s)
	}
	return list, nil
}

// quietHours is a part of the day, in minutes since midnight. It may span midnight.
type quietHours struct{ from, to int }

func parseQuiet(text string) (quietHours, error) {
	if text == "" {
		return quietHours{}, nil
	}
	from, to, _ := strings.Cut(text, "-")
	a, errA := time.Parse("15:04", strings.TrimSpace(from))
	b, errB := time.Parse("15:04", strings.TrimSpace(to))
	if errA != nil || errB != nil || a.Equal(b) {
		return quietHours{}, fmt.Errorf("%q is not a time range (e.g. 22:00-07:00)", text)
	}
	return quietHours{a.Hour()*60 + a.Minute(), b.Hour()*60 + b.Minute()}, nil
}

func (q quietHours) contains(at time.Time) bool {
	m := at.Hour()*60 + at.Minute()
	if q.from <= q.to {
		return q.from <= m && m < q.to
	}
	return m >= q.from || m < q.to
}
