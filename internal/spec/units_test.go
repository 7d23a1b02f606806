package spec

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/test/expect"
)

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"4GiB": 4 * GiB, "1.5GiB": GiB + GiB/2, "512 MiB": 512 * MiB, "2TiB": 2 * TiB, "1KiB": KiB, "0GiB": 0, "0.001953125KiB": -1,
		"": -1, "4": -1, "4GB": 4 * GiB, "4,5G": 4*GiB + GiB/2, "4,096M": -1, "GiB": -1, "4gib": 4 * GiB, "-4GiB": -1, "+4GiB": -1, "4e3GiB": -1, "1.GiB": -1, ".5GiB": -1,
		"1_000MiB": -1, "999999999999TiB": -1, "1048576GiB": maxSize, "1048577GiB": -1, "4GiB ": -1, "٤GiB": -1,
	} {
		got, err := ParseSize(text)
		if err != nil {
			got = -1
		}
		if got != want {
			t.Errorf("%q: %d (%v), want %d", text, got, err, want)
		}
	}
	for bytes, want := range map[int64]string{0: "0B", 1: "1B", 1024: "1KiB", 4 * GiB: "4GiB", GiB + GiB/2: "1536MiB", math.MaxInt64: "9223372036854775807B"} {
		if got := FormatSize(bytes); got != want {
			t.Errorf("%d: %s, want %s", bytes, got, want)
		}
	}
}

func TestRates(t *testing.T) {
	for text, want := range map[string]int64{"50MiB/s": 50 * MiB, "1.5GiB/s": GiB + GiB/2, "512 KiB/s": 512 * KiB, "50MiB /s": 50 * MiB, "50MB/s": 50 * MiB, "50M": 50 * MiB} {
		if got, err := parseRate(text); got != want || err != nil {
			t.Errorf("%q: %d %v, want %d", text, got, err, want)
		}
	}

	for text, want := range map[string]string{
		"50":           `"50" is not a rate in bytes (e.g. 50MiB/s)`,
		"400 kbit/s":   `"400 kbit/s" is not a rate in bytes (e.g. 50MiB/s)`,
		"100Mb/s":      `"100Mb/s" is not a rate in bytes (e.g. 50MiB/s)`,
		"fast":         `"fast" is not a rate in bytes (e.g. 50MiB/s)`,
		"":             `"" is not a rate in bytes (e.g. 50MiB/s)`,
		"-1MiB/s":      `"-1MiB/s" is not a rate in bytes (e.g. 50MiB/s)`,
		"0MiB/s":       `"0MiB/s" would stop all transfers (remove the key for no limit)`,
		"9999999TiB/s": `"9999999TiB/s" is not a rate: "9999999TiB" is too large`,
	} {
		got, err := parseRate(text)
		expect.DeepEqual(t, "error for "+text, fmt.Sprint(err), want)
		expect.DeepEqual(t, "rate of "+text, got, 0)
	}
}

func TestSizeRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bytes := rapid.Int64Range(1, maxSize/KiB).Draw(t, "KiB") * KiB
		got, err := ParseSize(FormatSize(bytes))
		if err != nil || got != bytes {
			t.Fatalf("ParseSize(%s) = %d, %v, want %d", FormatSize(bytes), got, err, bytes)
		}
	})
}

func TestNearestWord(t *testing.T) {
	known := []string{"memory", "disk", "dataDisks", "k3s", "pci", "usb", "onUnhealthy"}
	for word, want := range map[string]string{
		"memmory": "memory", "Memory": "memory", "mermoy": "memory", "memroy": "memory", "datadisk": "dataDisks", "usd": "usb",
		"k8s": "k3s", "xyz": "", "onunhealthy": "onUnhealthy", "": "", "ab": "", "dsik": "disk",
	} {
		if got := nearestWord(word, known); got != want {
			t.Errorf("%q: %q, want %q", word, got, want)
		}
	}
}
