package cluster

import (
	"testing"
)

func TestSplitServer(t *testing.T) {
	for _, c := range []struct {
		in, user, address string
		port              int
		ok                bool
	}{
		{in: "ubuntu@192.0.2.7", user: "ubuntu", address: "192.0.2.7", port: 22, ok: true},
		{in: "ubuntu@192.0.2.7:2222", user: "ubuntu", address: "192.0.2.7", port: 2222, ok: true},
		{in: "ubuntu@[2001:db8::7]:2222", user: "ubuntu", address: "2001:db8::7", port: 2222, ok: true},
		{in: "ubuntu@2001:db8::7", user: "ubuntu", address: "2001:db8::7", port: 22, ok: true},
		{in: "192.0.2.7", user: "", address: "", port: 0, ok: false},
		{in: "@192.0.2.7:22", user: "", address: "", port: 0, ok: false},
		{in: "ubuntu@k3s.example", user: "", address: "", port: 0, ok: false},
		{in: "", user: "", address: "", port: 0, ok: false},
	} {
		user, address, port, err := splitServer(c.in)
		if (err == nil) != c.ok {
			t.Errorf("splitServer(%q): got the error %v, want success: %v", c.in, err, c.ok)
		}
		if user != c.user {
			t.Errorf("splitServer(%q): user = %v, want %v", c.in, user, c.user)
		}
		if address != c.address {
			t.Errorf("splitServer(%q): address = %v, want %v", c.in, address, c.address)
		}
		if port != c.port {
			t.Errorf("splitServer(%q): port = %v, want %v", c.in, port, c.port)
		}
	}
}
