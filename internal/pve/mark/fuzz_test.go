package mark

import "testing"

// FuzzMark checks that only the exact mark that we made verifies, because anybody can edit a VM's description.
func FuzzMark(f *testing.F) {
	key, err := NewKey(make([]byte, KeySize))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(Make(key, "home", "k3s-1", 201, "u", 3))
	f.Add("hl1:home:k3s-1:1:00112233445566778899aabbccddeeff")
	f.Add("hl1:home:k3s-1:-1:")
	f.Add("hl1:::0:\n")
	f.Add("hl1:home:k3s-1:2147483648:00112233445566778899aabbccddeeff")

	f.Fuzz(func(t *testing.T, text string) {
		generation, err := Verify(key, "home", "k3s-1", 201, "u", text)
		m, parsed := Parse(text)
		if err == nil && (parsed != nil || m.Guest != "k3s-1" || m.Generation != generation) {
			t.Fatalf("%q verifies and is %+v, %v", text, m, parsed)
		}
		if _, err := Verify(key, "home", "k3s-1", 202, "u", text); err == nil {
			// The fuzzer would have had to guess the mark for that VMID.
			t.Fatalf("%q is of VM 202 too", text)
		}

		_, _ = TemplateOf(text)
		_ = TemplateName(text)
		if _, err := ParseKey([]byte(text)); err == nil && len(text) < KeySize {
			t.Fatalf("%q is a key", text)
		}
	})
}
