package guest

import (
	"testing"
)

const (
	keyA = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFh a"
	keyB = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJi b"
	keyC = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGNjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2Nj c"
)

func TestSpecKeysHaveTheirOwnBlock(t *testing.T) {
	keys, err := OpenKeys(t.TempDir(), "pve1")
	if err != nil {
		t.Fatal(err)
	}
	agent := keys.AgentLine()
	block := func(keys string) string { return keysBegin + "\n" + keys + "\n" + keysEnd + "\n" }

	for _, c := range []struct {
		name, old     string
		keys, removed []string
		want          string
	}{
		{
			name: "what cloud-init wrote", old: keyA + "\n" + keyB + "\n" + agent + "\n",
			keys: []string{keyB, keyC}, removed: []string{keyA}, want: agent + "\n" + block(keyB+"\n"+keyC),
		},
		{
			name: "a second time", old: agent + "\n" + block(keyB+"\n"+keyC), keys: []string{keyC},
			removed: []string{keyB}, want: agent + "\n" + block(keyC),
		},
		{
			name: "a key by hand, and no end of line", old: agent + "\n# mine\n" + keyA, keys: []string{keyB},
			removed: nil, want: agent + "\n# mine\n" + keyA + "\n" + block(keyB),
		},
		{
			name: "a key that may come from one place only",
			old:  agent + "\nfrom=\"192.0.2.7\" " + keyA + "\n", keys: []string{keyA, keyB}, removed: nil,
			want: agent + "\nfrom=\"192.0.2.7\" " + keyA + "\n" + block(keyB),
		},
		{
			name: "the agent's key is removed from the Spec", old: agent + "\n", keys: []string{keyA},
			removed: []string{agent}, want: agent + "\n" + block(keyA),
		},
		{name: "nothing there", old: "", keys: []string{keyA}, removed: nil, want: agent + "\n" + block(keyA)},
		{
			name: "half a block", old: agent + "\n" + keysBegin + "\n" + keyA + "\n" + keyC + "\n",
			keys: []string{keyB}, removed: []string{keyA}, want: agent + "\n" + keyC + "\n" + block(keyB),
		},
	} {
		got, err := keys.renderAuthorizedKeys(c.old, c.keys, c.removed)
		if err != nil {
			t.Fatalf("%s: authorized: %v", c.name, err)
		}
		if got != c.want {
			t.Errorf("%s: authorized = %v, want %v", c.name, got, c.want)
		}
		if again, _ := keys.renderAuthorizedKeys(got, c.keys, c.removed); again != got {
			t.Errorf("%s: a second time it is\n%s", c.name, again)
		}
	}
}
