package k3s

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestK3sNeedsAreParsed(t *testing.T) {
	until := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: until}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}

	section := func(name, text string, exit int) string {
		return fmt.Sprintf("@@hl begin %s\n%s\n@@hl end %s %d\n", name, text, name, exit)
	}

	out := section("space", `Filesystem     1024-blocks    Used Available Capacity Mounted on
/dev/sda1         20134592 9000000  11134592      45% /
/dev/sdb1         51290592 50000000   900000      98% /var/lib/rancher`, 0) +
		section("time", "1767323045", 0) +
		section("certificate", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), 0)
	want := Needs{DiskPercent: 98, Disk: "/var/lib/rancher", Time: time.Unix(1767323045, 0), ValidUntil: until}
	if diff := cmp.Diff(want, readNeeds(ParseSections([]byte(out)))); diff != "" {
		t.Errorf("needs of a running k3s (-want +got):\n%s", diff)
	}

	out = section("space", "df: /var/lib/rancher: No such file or directory\n/dev/sda1 20134592 9000000 11134592 45% /", 1) +
		section("restarts", "7", 0) + section("log", "it ended", 0)
	want = Needs{DiskPercent: 45, Disk: "/", Stopped: true, Restarts: 7, Log: "it ended"}
	if diff := cmp.Diff(want, readNeeds(ParseSections([]byte(out)))); diff != "" {
		t.Errorf("needs of a stopped k3s (-want +got):\n%s", diff)
	}

	if diff := cmp.Diff(Needs{}, readNeeds(nil)); diff != "" {
		t.Errorf("needs without output (-want +got):\n%s", diff)
	}
}

func TestEarliestCertificateCounts(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	until := func(year int, ca bool) string {
		c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Date(year, 1, 2, 0, 0, 0, 0, time.UTC), IsCA: ca, BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	text := until(2030, false) + until(2027, true) + "cat: client-supervisor.crt: No such file or directory\n" + until(2028, false) + until(2029, false)
	if got := readNeeds(map[string]Section{"certificate": {Text: text, Exit: 1}}).ValidUntil; got.Year() != 2028 {
		t.Errorf("valid until %v", got)
	}
}

func TestNeedsCountAUnitAsStoppedOnlyIfSystemdSaysSo(t *testing.T) {
	for state, tc := range map[string]struct {
		exit int
		want Needs
	}{
		"active":    {0, Needs{KillMode: "process"}},
		"failed":    {3, Needs{Stopped: true, Restarts: 7, Log: "it ended"}},
		"timed out": {124, Needs{}},
	} {
		g := &fakeGuest{files: map[string]string{"/etc/systemd/system/k3s.service": ""}, commands: map[string]reply{
			"systemctl is-active k3s":                 {state, tc.exit},
			"systemctl is-active k3s-agent":           {"inactive", 3},
			"systemctl show -p KillMode --value k3s":  {"process", 0},
			"systemctl show -p NRestarts --value k3s": {"7", 0},
			"journalctl": {"it ended", 0},
		}}
		if diff := cmp.Diff(tc.want, readNeeds(ParseSections(g.run(t, K3sScript)))); diff != "" {
			t.Errorf("%s: needs (-want +got):\n%s", state, diff)
		}
	}
}
