package plan_test

import (
	"os"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/spec"
)

// releasedDigests are what release c594e4f, the first that stores a digest, computes for the Specs in testdata/released. Neither
// ever changes: with another digest, an upgraded controller abandons the goal that it finds.
var releasedDigests = map[string]string{
	"example-185ad63.yaml": "5936b46ebfb3337848d82b773039204604282d3e883d984cc737b4def54afc1b",
	"example-5e43cae.yaml": "dcc5a9b8b95a153ca911915159f34d288c719f5eaa867c4a62d59df5f1d2f291",
	"example-c594e4f.yaml": "3f6fdc40d54212d773d702d17bc8da888062942911725915c850a44c81f4d00a",
	"options.yaml":         "8f7faf8aaa6e9d58c6ff94f5c93a56995e168468481f485252ac1b3473a03e82",
	"rare-keys.yaml":       "9ecbdf840ca244b59202a6a8d618f33ad8b881d51c5c1e22cb3700cf7db53b05",
	"short.yaml":           "e92b59aea23bfa245dbfc7e6350ab8496340132b3d600a5d5b1a8b1046edae09",
}

func TestReleasedSpecIsAcceptedAndKeepsItsDigest(t *testing.T) {
	for name, want := range releasedDigests {
		text, err := os.ReadFile("testdata/released/" + name)
		if err != nil {
			t.Fatal(err)
		}
		sp, faults := spec.Parse(name, text)
		if len(faults) > 0 {
			t.Errorf("a release accepts this: %v", faults)
			continue
		}
		if got := plan.SpecDigest(sp); got != want {
			t.Errorf("%s now has the digest %s; a new field needs omitzero, and its default must be its zero value", name, got)
		}
	}
}
