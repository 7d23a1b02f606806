package image_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/image"
)

func TestUploadRespectsRateLimit(t *testing.T) {
	content := randomImage(imageBytes, 1)
	pve2 := peerWith(t, "pve2", content)
	synctest.Test(t, func(t *testing.T) {
		// A new rate also applies to a running transfer.
		pve2.g.s.SetRate(1 << 20)
		file, err := pve2.g.s.OpenUpload(image.Digests{SHA256: sha256Hex(content)}, 0, []image.Folder{pve2.g.to})
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()

		began := time.Now()
		sent := 0
		var half time.Duration
		buf := make([]byte, 64<<10)
		for {
			n, err := file.ReadNext(t.Context(), buf)
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			sent += n
			if sent == imageBytes/2 {
				half = time.Since(began)
				pve2.g.s.SetRate(0)
			}
		}

		if sent != imageBytes {
			t.Fatalf("sent %d bytes, want %d", sent, imageBytes)
		}
		if half < 1500*time.Millisecond || half > 2500*time.Millisecond {
			t.Errorf("2 MiB took %s at 1 MiB/s, want about 2s", half)
		}
		if rest := time.Since(began) - half; rest > time.Second {
			t.Errorf("the rest took %s without a limit, want at most 1s", rest)
		}
	})
}
