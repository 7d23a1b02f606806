package cloudinit

import (
	"os"
	"strings"
	"testing"
)

func TestParseFromControllerAcceptsUnknownKeys(t *testing.T) {
	const text = "a_new_key: true\n"
	c, err := ParseFromController(text, "ubuntu")
	if err != nil {
		t.Fatalf("ParseFromController: %v", err)
	}
	if c.Text() != text {
		t.Errorf("Text = %q, want %q", c.Text(), text)
	}

	c, err = ParseFromController("ssh_keys: {}\n", "ubuntu")
	if want := "cloudInit: ssh_keys: " + hostKeysReason; err == nil || err.Error() != want {
		t.Errorf("error = %v, want %q", err, want)
	}
	if c != nil {
		t.Errorf("refused configuration = %v, want nil", c)
	}
}

func TestRefusedKeysAreCloudInitsOwn(t *testing.T) {
	text, err := os.ReadFile("schema/schema-cloud-config-v1.json")
	if err != nil {
		t.Fatal(err)
	}
	for key := range refusedKeys {
		if !strings.Contains(string(text), `"`+key+`": {}`) {
			t.Errorf("cloud-init has no %s", key)
		}
	}
}
