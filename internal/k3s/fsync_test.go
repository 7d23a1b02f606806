package k3s

import (
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// The files are parts of /metrics of a real etcd 3.4.16, before and after 40 writes.
func TestFsyncsOfARealEtcdAreSubtracted(t *testing.T) {
	var disk EtcdDisk
	for _, name := range []string{"testdata/etcd-metrics-1.txt", "testdata/etcd-metrics-2.txt"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		reading, err := ParseFsyncs(strings.NewReader(string(text)))
		if err != nil {
			t.Fatalf("%s: ParseFsyncs: %v", name, err)
		}
		if len(reading) != 15 {
			t.Fatalf("%s: buckets = %v, want 15", name, reading)
		}
		disk = disk.WithReading(reading, time.Unix(1e9, 0))
	}

	var writes float64
	for _, b := range disk.periods[0].writes {
		writes += b.count
	}
	if writes != 40 {
		t.Errorf("writes = %v, want 40", writes)
	}
	if got, want := disk.P99.Round(100*time.Microsecond), 25600*time.Microsecond; got != want {
		t.Errorf("P99 = %v, want %v", got, want)
	}
}

func TestHistogramMustBeComplete(t *testing.T) {
	for buckets, valid := range map[string]bool{
		`le="0.5"} 1.234567e+06;le="+Inf"} 1.234568e+06`: true,
		`le="0.5"} 1`:                          false,
		`le="0.5"} 2;le="+Inf"} 1`:             false,
		`le="0.5"} 1;le="0.1"} 1;le="+Inf"} 1`: false,
		`le="0.5"} NaN;le="+Inf"} 1`:           false,
		`le="0.5"} 1;le="+Inf"} +Inf`:          false,
		`le="1e300"} 1;le="+Inf"} 1`:           false,
		`le="x"} 1;le="+Inf"} 1`:               false,
	} {
		if got, err := ParseFsyncs(strings.NewReader(fsyncBucket + strings.ReplaceAll(buckets, ";", "\n"+fsyncBucket))); (err == nil) != valid {
			t.Errorf("ParseFsyncs(%s) = %v, %v, want valid: %t", buckets, got, err, valid)
		}
	}
}

// Each case has a letter for every two minutes: the writes are fast, middling (400 ms) or Slow, or etcd is idle or down. R means
// that etcd has restarted, and is slow. The verdict after each letter is fine (.), Slow or unknown (?).
func TestDiskIsSlowOnlyIfLatencyLasts(t *testing.T) {
	for name, c := range map[string]struct{ story, want string }{
		"it begins and ends":           {"fSSSSSSSffffffffff", "......SSSSSSSSS..."},
		"a backup of four minutes":     {"fSSfffff", "........"},
		"near the level":               {"fSSSSSSmmmmmmmmSmm", "......SSSSSSSSSSSS"},
		"the old history is no excuse": {"HSSSSSS", "......S"},
		"k3s keeps dying":              {"fSdRdRdRdRR", ".......SSSS"},
		"no quorum":                    {"fSSSSSSiiiiiiii", "......SSSSSSSSS"},
		"k3s stays dead":               {"fSSSSSS" + strings.Repeat("d", 30) + "R", "......" + strings.Repeat("S", 30) + "?."},
	} {
		var disk EtcdDisk
		var got string
		now := time.Unix(1e9, 0)
		counts := Fsyncs{{0.004, 0}, {0.256, 0}, {0.4, 0}, {2, 0}, {math.Inf(1), 0}}

		for _, event := range c.story {
			now = now.Add(2 * time.Minute)
			switch event {
			case 'H':
				counts[0].count += 1e9
			case 'f':
				counts[0].count += 1000
			case 'm':
				counts[2].count += 1000
			case 'S':
				counts[3].count += 1000
			case 'R':
				counts[0].count, counts[3].count = 0, counts[3].count/2
			}
			if event != 'd' {
				disk = disk.WithReading(slices.Clone(counts), now)
			}

			switch {
			case !disk.Known(now):
				got += "?"
			case disk.Slow:
				got += "S"
			default:
				got += "."
			}
		}

		if got != c.want {
			t.Errorf("%s:\n     %s\n got %s\nwant %s", name, c.story, got, c.want)
		}
	}
}
