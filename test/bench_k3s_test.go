//go:build bench

package test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/wan"
)

// The bytes from the WAN for six nodes, with the images that they get by default: for a new cluster, and for an upgrade.
func TestBenchK3sFromTheWAN(t *testing.T) {
	const (
		first, next = "v1.35.0+k3s1", "v1.35.1+k3s1"
		bound       = 1.05
	)
	t.Setenv("SSL_CERT_FILE", "") // the test restores it
	if err := wan.Trust(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	site := wan.NewK3s(labk3s.InstallScript)
	server := wan.Start(site)
	t.Cleanup(server.Close)

	b := newBench(t, "--hosts", "6")
	source := fmt.Sprintf("source: {script: %[1]s%[2]s, releases: %[1]s%[3]s}", server.URL, wan.K3sScript, wan.K3sReleases)
	spec := regexp.MustCompile(`source: \{.*\}`).ReplaceAllLiteralString(readFile(t, b.spec), source)

	for _, round := range []struct{ what, version string }{{"a new cluster", first}, {"an upgrade", next}} {
		binary := append(labk3s.StandInBinary(round.version), strings.Repeat("k", 8<<20)...)
		images := []byte(round.version + strings.Repeat("i", 16<<20))
		site.Publish(round.version, binary, images)
		if err := os.WriteFile(b.spec, []byte(strings.ReplaceAll(spec, first, round.version)), 0o644); err != nil {
			t.Fatal(err)
		}

		before := site.Count()
		took := b.apply()
		sent := site.Count() - before
		release := len(binary) + len(images)
		times := float64(sent) / float64(release)
		if times < 1 {
			t.Fatalf("%s took %d bytes from the WAN, less than the release", round.what, sent)
		}
		b.figure(times <= bound, "k3s and its container images to six members, %s: %d bytes from the WAN, %.3f times one release of 24 MiB (bound %.2f), in %.1f s",
			round.what, sent, times, bound, took.Seconds())
	}
}
