package backup

import (
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"strings"
)

// RestoredPrefix begins the names of the files that restored settings name, in the controller's state folder.
const RestoredPrefix = "restored-"

// Section is a key at the top of controller.yaml.
type Section string

// The sections that a backup holds. The others belong to one controller, and hlctl recover writes them again.
const (
	SectionNotify  Section = "notify"
	SectionMQTT    Section = "mqtt"
	SectionMetrics Section = "metrics"
	SectionWeb     Section = "web"
)

// Settings are the sections of a controller's configuration, with the files that they name.
type Settings struct {
	Sections
	// Address is the controller's IP address.
	Address string `json:"address"`
	// Files has the content of each file, by its path.
	Files map[string][]byte `json:"files,omitempty"`
	// Skipped says why a section that was configured is missing.
	Skipped map[Section]string `json:"leftOut,omitempty"`
}

// Sections has the form of controller.yaml. A section that is not configured is nil. They are typed, so that a key of a later
// version is dropped: a controller does not start with an unknown key.
type Sections struct {
	Notify  *Notify  `json:"notify,omitempty" yaml:"notify,omitempty"`
	MQTT    *MQTT    `json:"mqtt,omitempty" yaml:"mqtt,omitempty"`
	Metrics *Metrics `json:"metrics,omitempty" yaml:"metrics,omitempty"`
	Web     *Web     `json:"web,omitempty" yaml:"web,omitempty"`
}

// Notify is the section notify.
type Notify struct {
	URLs          []string `json:"urls,omitempty" yaml:"urls,omitempty"`
	URLFiles      []string `json:"urlFiles,omitempty" yaml:"urlFiles,omitempty"`
	Quiet         string   `json:"quiet" yaml:"quiet,omitempty"`
	Heartbeat     string   `json:"heartbeat" yaml:"heartbeat,omitempty"`
	HeartbeatFile string   `json:"heartbeatFile" yaml:"heartbeatFile,omitempty"`
}

// MQTT is the section mqtt.
type MQTT struct {
	Broker          string `json:"broker" yaml:"broker"`
	Username        string `json:"username" yaml:"username,omitempty"`
	PasswordFile    string `json:"passwordFile" yaml:"passwordFile,omitempty"`
	CA              string `json:"ca" yaml:"ca,omitempty"`
	DiscoveryPrefix string `json:"discoveryPrefix" yaml:"discoveryPrefix,omitempty"`
}

// Metrics is the section metrics.
type Metrics struct {
	Listen             string `json:"listen" yaml:"listen"`
	TokenFile          string `json:"tokenFile" yaml:"tokenFile,omitempty"`
	ClientCertificates bool   `json:"clientCertificates" yaml:"clientCertificates,omitempty"`
}

// Web is the section web.
type Web struct {
	Address string `json:"address" yaml:"address"`
	Cert    string `json:"cert" yaml:"cert,omitempty"`
	Key     string `json:"key" yaml:"key,omitempty"`
	URL     string `json:"url" yaml:"url,omitempty"`
}

// Enabled returns the sections that enable a feature.
func (s *Sections) Enabled() (on []Section) {
	if n := s.Notify; n != nil && len(n.URLs)+len(n.URLFiles)+len(n.Heartbeat)+len(n.HeartbeatFile) > 0 {
		on = append(on, SectionNotify)
	}
	if s.MQTT != nil && s.MQTT.Broker != "" {
		on = append(on, SectionMQTT)
	}
	if s.Metrics != nil && s.Metrics.Listen != "" {
		on = append(on, SectionMetrics)
	}
	if s.Web != nil && s.Web.Address != "" {
		on = append(on, SectionWeb)
	}
	return on
}

// CopySection copies one section from others.
func (s *Sections) CopySection(section Section, others Sections) {
	switch section {
	case SectionNotify:
		s.Notify = others.Notify
	case SectionMQTT:
		s.MQTT = others.MQTT
	case SectionMetrics:
		s.Metrics = others.Metrics
	case SectionWeb:
		s.Web = others.Web
	}
}

// Paths returns the file paths in an enabled section, keyed by a name for each file.
func (s *Sections) Paths(section Section) map[string]*string {
	paths := map[string]*string{}
	add := func(name string, value *string) {
		if *value != "" {
			paths[name] = value
		}
	}

	switch section {
	case SectionNotify:
		add("heartbeat.url", &s.Notify.HeartbeatFile)
		for i := range s.Notify.URLFiles {
			add(fmt.Sprintf("notify-%d.urls", i+1), &s.Notify.URLFiles[i])
		}
	case SectionMQTT:
		add("mqtt.password", &s.MQTT.PasswordFile)
		add("mqtt-ca.pem", &s.MQTT.CA)
	case SectionMetrics:
		add("metrics.token", &s.Metrics.TokenFile)
	case SectionWeb:
		add("web.pem", &s.Web.Cert)
		add("web.key", &s.Web.Key)
	}
	return paths
}

// MoveTo changes the sections for a controller with that address and state folder. It returns the files for that folder, by
// name. They never get their old paths: the new host may have other files there, and the controller may not read them.
func (s *Settings) MoveTo(ip netip.Addr, state string) map[string][]byte {
	files := map[string][]byte{}
	for _, section := range s.Enabled() {
		for name, value := range s.Paths(section) {
			files[RestoredPrefix+name] = s.Files[*value]
			*value = path.Join(state, RestoredPrefix+name)
		}
	}

	if s.Address == ip.String() {
		return files
	}
	if s.Metrics != nil {
		s.Metrics.Listen = listenerAt(ip, s.Metrics.Listen)
	}
	if s.Web != nil {
		moved := listenerAt(ip, s.Web.Address)
		if u, err := url.Parse(s.Web.URL); err == nil && u.Host == s.Web.Address {
			s.Web.URL = strings.Replace(s.Web.URL, u.Host, moved, 1)
		}
		s.Web.Address = moved
	}
	return files
}

// listenerAt returns IP:PORT with another IP, unless every host has the old one.
func listenerAt(ip netip.Addr, old string) string {
	at, err := netip.ParseAddrPort(old)
	if err != nil || at.Addr().IsUnspecified() || at.Addr() == netip.IPv6Loopback() || at.Addr().String() == "127.0.0.1" {
		return old
	}
	return netip.AddrPortFrom(ip, at.Port()).String()
}
