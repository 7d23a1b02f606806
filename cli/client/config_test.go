package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRecoverIsAdvisedWithARootKeyAndNoConfiguration(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, RootKeyFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	_, err := (&Client{Config: filepath.Join(dir, "hlctl.yaml")}).LoadContext()
	if err == nil || !strings.Contains(err.Error(), "hlctl recover root@HOST") {
		t.Errorf("LoadContext: %v, want the advice to run hlctl recover", err)
	}
}
