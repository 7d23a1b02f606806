package parse

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAPISettingsMatchFile(t *testing.T) {
	text, err := FileOfPending([]byte(`[{"key":"description","value":"100%41\n[x]\nhl1:home:a:1:ff\n"},{"key":"kvm","value":0},
		{"key":"memory","value":"128","pending":"256"},{"key":"cores","pending":2},{"key":"tags","value":"a;b","delete":1},
		{"key":"digest","value":"ab"},{"key":"name","value":"a\nonboot: 1"},{"key":"x\nonboot","value":1}]`))
	if err != nil {
		t.Fatal(err)
	}

	got, want := VM(text), VM([]byte("#100%2541\n#[x]\n#hl1%3Ahome%3Aa%3A1%3Aff\nkvm: 0\nmemory: 128\ntags: a;b\n\n[PENDING]\nmemory: 256\ncores: 2\ndelete: tags\n"))
	if diff := cmp.Diff(want.Sections(), got.Sections()); diff != "" {
		t.Errorf("sections (-want +got):\n%s", diff)
	}
}
