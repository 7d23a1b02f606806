package config

import "net/netip"

// Daemon holds the settings that all daemons of a fleet share: name, addresses, certificates and
// state.
type Daemon struct {
	// Name is the name in the daemon's certificate. An agent uses its host's name from the Spec.
	Name string `yaml:"name"`
	// Advertise is the IP address for gRPC and gossip. It is never guessed.
	Advertise string `yaml:"advertise"`
	// Port is the gRPC port.
	Port int `yaml:"port"`
	// GossipPort is 7946 by default.
	GossipPort int `yaml:"gossipPort"`
	// Seeds are gossip addresses of other processes, IP:PORT.
	Seeds []string `yaml:"seeds"`
	// CA, Cert and Key are PEM files.
	CA   string `yaml:"ca"`
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// GossipKeys is a file with one base64 key per line. The first key encrypts.
	GossipKeys string `yaml:"gossipKeys"`
	// State is the folder for the daemon's state.
	State string `yaml:"state"`
	// Metrics configures the Prometheus listener. If it is unset, no metrics are served or
	// collected.
	Metrics Metrics `yaml:"metrics"`
}

// Metrics configures the address and authentication of the metrics endpoint. A scrape needs the
// token or a client certificate of the fleet. If both are configured, either is enough.
type Metrics struct {
	// Listen is IP:PORT. Empty disables the listener.
	Listen string `yaml:"listen"`
	// TokenFile contains the bearer token. It is read again at each scrape.
	TokenFile string `yaml:"tokenFile"`
	// ClientCertificates allows the certificates of admins and viewers.
	ClientCertificates bool `yaml:"clientCertificates"`
}

// Check makes the paths absolute, and adds an error to f for each missing or wrong setting.
func (d *Daemon) Check(f *File) {
	f.ResolvePaths(&d.CA, &d.Cert, &d.Key, &d.GossipKeys, &d.State, &d.Metrics.TokenFile)

	f.Require("name", d.Name)
	f.Require("advertise", d.Advertise)
	f.Require("ca", d.CA)
	f.Require("cert", d.Cert)
	f.Require("key", d.Key)
	f.Require("gossipKeys", d.GossipKeys)
	f.Require("state", d.State)

	if d.Advertise != "" {
		if a, err := netip.ParseAddr(d.Advertise); err != nil || a.IsUnspecified() {
			f.Errorf("advertise", "%q is not the IP address of this machine", d.Advertise)
		}
	}
	f.CheckPort("port", d.Port)
	f.CheckPort("gossipPort", d.GossipPort)
	for _, s := range d.Seeds {
		if _, err := netip.ParseAddrPort(s); err != nil {
			f.Errorf("seeds", "%q is not IP:PORT", s)
		}
	}

	d.Metrics.check(f)
}

func (m Metrics) check(f *File) {
	if m == (Metrics{}) {
		return
	}
	f.Require("metrics.listen", m.Listen)
	if a, err := netip.ParseAddrPort(m.Listen); m.Listen != "" && (err != nil || a.Port() == 0) {
		f.Errorf("metrics.listen", "%q is not IP:PORT", m.Listen)
	}
	if m.TokenFile == "" && !m.ClientCertificates {
		f.Errorf("metrics.listen", "everybody in the network could read the metrics; add tokenFile: FILE, or clientCertificates: true")
	}
}

// CheckPort adds an error if a key's value is not a valid port number.
func (f *File) CheckPort(key string, port int) {
	if port < 1 || port > 65535 {
		f.Errorf(key, "%d is not a port", port)
	}
}
