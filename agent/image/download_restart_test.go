package image_test

import (
	"testing"

	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

func TestDownloadRestartsWithoutAStrongETag(t *testing.T) {
	for _, etag := range []string{"", `W/"1"`} {
		g := newFixture(t)
		newer := randomImage(imageBytes, 2)
		s := wan.New(randomImage(imageBytes, 1))
		s.ETag = etag
		s.DropEvery = imageBytes / 2
		s.BeforeSend = func(offset int64, _ <-chan struct{}) {
			if offset+wan.Step >= imageBytes/2 {
				s.Change(func(s *wan.Server) {
					s.Replace(newer)
					s.DropEvery = 0
					s.BeforeSend = nil
				})
			}
		}

		src := sourceFrom(serve(t, s))
		_, err := g.fetch(src)
		expect.NoError(t, "Fetch", err)
		g.wantStored(src, newer)
		expect.Equal(t, "bytes sent", s.Count(), imageBytes*3/2)
	}
}

func TestDownloadWithAWrongChecksumTriesEachMirrorOnce(t *testing.T) {
	g := newFixture(t)
	source := wan.New(randomImage(imageBytes, 1))
	mirror := wan.New(randomImage(imageBytes, 1))
	src := sourceFrom(serve(t, source), serve(t, mirror))
	src.Sha256 = sha256Hex(nil)

	_, err := g.fetch(src)
	g.wantRefused(err, "should be "+sha256Hex(nil))
	expect.Equal(t, "requests to the source", len(source.Requests()), 1)
	expect.Equal(t, "requests to the mirror", len(mirror.Requests()), 1)
}
