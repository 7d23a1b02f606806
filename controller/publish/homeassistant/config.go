package homeassistant

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"strings"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Config names the MQTT broker that Home Assistant uses.
type Config struct {
	// Broker is mqtt://HOST or, with TLS, mqtts://HOST. The ports are 1883 and 8883 by default.
	Broker       string `yaml:"broker"`
	Username     string `yaml:"username"`
	PasswordFile string `yaml:"passwordFile"`
	// CA is a PEM file with which the broker's certificate is verified; the system's roots by default.
	CA string `yaml:"ca"`
	// DiscoveryPrefix must match the setting in Home Assistant. The default is homeassistant.
	DiscoveryPrefix string `yaml:"discoveryPrefix"`
}

// Check makes the paths absolute, and adds an error to f for each wrong setting.
func (c *Config) Check(f *config.File) {
	if *c == (Config{}) {
		return
	}

	f.ResolvePaths(&c.PasswordFile, &c.CA)
	if u, err := c.brokerURL(); err != nil {
		f.Errorf("mqtt.broker", "%v", err)
	} else if c.CA != "" && u.Scheme != "mqtts" {
		f.Errorf("mqtt.ca", "a CA needs TLS: begin mqtt.broker with mqtts://")
	}
	if c.PasswordFile != "" {
		f.Require("mqtt.username", c.Username)
	}
	if strings.ContainsAny(c.DiscoveryPrefix, "+# ") {
		f.Errorf("mqtt.discoveryPrefix", "%q is not a valid topic prefix (e.g. homeassistant)", c.DiscoveryPrefix)
	}
}

// CheckFiles returns an error if one of the files cannot be used.
func (c Config) CheckFiles() error {
	_, err := c.clientOptions()
	return err
}

var defaultPorts = map[string]string{"mqtt": "1883", "mqtts": "8883"}

// brokerURL returns the broker's URL with its port. The errors never quote the URL, because it may contain a
// password.
func (c Config) brokerURL() (*url.URL, error) {
	u, err := url.Parse(c.Broker)
	switch {
	case err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "":
		return nil, errors.New("write the broker like mqtt://192.0.2.20, or mqtts://192.0.2.20 for TLS")
	case u.User != nil:
		return nil, errors.New("move the user to mqtt.username, and the password into a file: mqtt.passwordFile")
	}
	return &url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]))}, nil
}

// clientOptions reads the files, and returns what a client needs to connect.
func (c Config) clientOptions() (*mqtt.ClientOptions, error) {
	u, err := c.brokerURL()
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "mqtt.broker: %w", err)
	}

	const mqtt311 = 4 // without it, the library tries each refused login again as MQTT 3.1
	o := mqtt.NewClientOptions().AddBroker(u.String()).SetUsername(c.Username).SetProtocolVersion(mqtt311).
		SetAutoReconnect(false).SetConnectTimeout(brokerTimeout).SetWriteTimeout(brokerTimeout)
	if c.PasswordFile != "" {
		text, err := textfile.Read(c.PasswordFile)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "mqtt.passwordFile: %w", err)
		}
		o.SetPassword(strings.TrimRight(string(text), "\r\n"))
	}

	if c.CA != "" {
		text, err := textfile.ReadRaw(c.CA)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "mqtt.ca: %w", err)
		}
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM(text) {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "mqtt.ca: %s contains no certificate in PEM format", c.CA)
		}
		o.SetTLSConfig(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12})
	}
	return o, nil
}
