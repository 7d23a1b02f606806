package loopback

import (
	"errors"
	"testing"
)

func TestNetworkHasOneOwnerAtATime(t *testing.T) {
	first, err := Pick()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Claim.Close()
	if _, err := Claim(first.Prefix); !errors.Is(err, ErrTaken) {
		t.Errorf("a second claim of %s: %v", first.Prefix, err)
	}
}

func TestNetworkIsNeverPickedTwice(t *testing.T) {
	// By chance alone, two of so many would be the same in 99 runs of 100.
	picked := map[string]bool{}
	for range 600 {
		n, err := Pick()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Claim.Close() })
		if picked[n.Prefix] {
			t.Fatalf("%s was picked twice", n.Prefix)
		}
		picked[n.Prefix] = true
	}
}
