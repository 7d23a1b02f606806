package controller

import (
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/authority"
	"github.com/homeiac/homelab/controller/publish/homeassistant"
	"github.com/homeiac/homelab/controller/publish/notify"
	"github.com/homeiac/homelab/controller/publish/portal"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/link/gossip"
)

// defaultCertLifetime is the default lifetime of a certificate. minCertLifetime is the minimum, which tests use: a
// shorter certificate would be renewed all the time.
const (
	defaultCertLifetime = 90 * 24 * time.Hour
	minCertLifetime     = 5 * time.Second
)

// Config is the controller's configuration. A relative path in its file is relative to that file.
type Config struct {
	// Daemon's default Port is 8401, and its default State is /var/lib/hl-controller.
	config.Daemon `yaml:",inline"`

	// Gossip is used in place of the daemon's own gossip, unless it is nil.
	Gossip gossip.Member `yaml:"-"`
	// FleetKey is the file with the key of the marks, 32 bytes in base64.
	FleetKey string `yaml:"fleetKey"`
	// IssuingCA and IssuingKey are the PEM files of this controller's issuing CA, which is optional. The defaults
	// are issuing-ca.pem and issuing-ca.key beside the certificate.
	IssuingCA  string `yaml:"issuingCA"`
	IssuingKey string `yaml:"issuingKey"`
	// EnrolPort is the port for processes that have no certificate yet. The default is 8402.
	EnrolPort int `yaml:"enrolPort"`
	// CertificateLife is the lifetime of the certificates that this controller issues. The default is 90 days
	// (2160h).
	CertificateLife time.Duration `yaml:"certificateLife"`
	// Etcd is an external store. Without endpoints, the store is embedded, in the folder State.
	Etcd EtcdConfig `yaml:"etcd"`
	// Notify lists the services that are notified of incidents; none by default.
	Notify notify.Config `yaml:"notify"`
	// MQTT is the broker through which Home Assistant sees the fleet; none by default.
	MQTT homeassistant.Config `yaml:"mqtt"`
	// Web serves the dashboard to browsers in the network; off by default.
	Web portal.Config `yaml:"web"`
}

// Authority returns the part of the configuration that is about trust.
func (c Config) Authority() authority.Config {
	return authority.Config{
		Daemon: c.Daemon, IssuingCA: c.IssuingCA, IssuingKey: c.IssuingKey, EnrolPort: c.EnrolPort,
		CertificateLife: c.CertificateLife, SharedStore: len(c.Etcd.Endpoints) > 0,
	}
}

// backupDir returns the folder of the controller's own backups.
func (c Config) backupDir() string { return filepath.Join(c.State, "backups") }

// EtcdConfig is an external etcd cluster.
type EtcdConfig struct {
	// Endpoints are https://IP:PORT.
	Endpoints []string `yaml:"endpoints"`
	// CA, Cert and Key are PEM files.
	CA   string `yaml:"ca"`
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// Client is used in place of these settings, unless it is nil.
	Client *clientv3.Client `yaml:"-"`
}

// LoadConfig reads a configuration file. Its error lists all faults with their lines. An unknown key is a fault.
func LoadConfig(file string) (Config, error) {
	c := Config{
		Port: 8401, GossipPort: 7946, State: "/var/lib/hl-controller",
		EnrolPort: 8402, CertificateLife: defaultCertLifetime,
	}
	f, err := config.Read(file, &c)
	if err != nil {
		return Config{}, err
	}

	c.Check(f)
	f.ResolvePaths(&c.FleetKey, &c.IssuingCA, &c.IssuingKey, &c.Etcd.CA, &c.Etcd.Cert, &c.Etcd.Key)
	f.Require("fleetKey", c.FleetKey)
	c.Notify.Check(f)
	c.MQTT.Check(f)
	c.Web.Check(f)

	f.CheckPort("enrolPort", c.EnrolPort)
	if c.EnrolPort == c.Port {
		f.Errorf("enrolPort", "%d is already the gRPC port; choose a different port", c.EnrolPort)
	}
	if c.CertificateLife < minCertLifetime {
		f.Errorf("certificateLife", "%s is too short; the minimum is %s", c.CertificateLife, minCertLifetime)
	}

	for file, name := range map[*string]string{&c.IssuingCA: "issuing-ca.pem", &c.IssuingKey: "issuing-ca.key"} {
		if *file == "" {
			*file = filepath.Join(filepath.Dir(c.Cert), name)
		}
	}

	if len(c.Etcd.Endpoints) > 0 {
		f.Require("etcd.ca", c.Etcd.CA)
		f.Require("etcd.cert", c.Etcd.Cert)
		f.Require("etcd.key", c.Etcd.Key)
	}
	for _, e := range c.Etcd.Endpoints {
		if err := store.CheckEndpoint(e); err != nil {
			f.Errorf("etcd.endpoints", "%v", err)
		}
	}

	return c, f.Err()
}
