package backup

import (
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
)

// s3Address is the parsed URL of a bucket.
type s3Address struct {
	secure         bool
	server, bucket string
	prefix         string // empty, or a folder with its final slash
	bucketInHost   bool
}

// bucketAtProvider matches BUCKET.SERVER for well-known servers. Elsewhere, https://a.b.example.org/c is the bucket c.
var bucketAtProvider = regexp.MustCompile(`^(.+)\.(` +
	`s3(?:[.-][a-z0-9.-]+)?\.(?:amazonaws\.com|backblazeb2\.com|wasabisys\.com|scw\.cloud|cloud\.ovh\.net)|` +
	`[a-z0-9-]+\.(?:digitaloceanspaces|your-objectstorage|linodeobjects)\.com|` +
	`[0-9a-f]{32}(?:\.eu)?\.r2\.cloudflarestorage\.com|storage\.googleapis\.com)$`)

var errS3Address = errdefs.Errorf(errdefs.ErrInvalid, "write a bucket as https://HOST/BUCKET, https://HOST/BUCKET/FOLDER or https://BUCKET.HOST")

func parseS3Address(address string) (s3Address, error) {
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") {
		return s3Address{}, errS3Address
	}

	a := s3Address{secure: u.Scheme == "https", bucketInHost: true}
	path := strings.Trim(u.Path, "/")
	switch known := bucketAtProvider.FindStringSubmatch(u.Host); {
	case known != nil:
		a.bucket = known[1]
		a.server = known[2]
		a.prefix = path
	case path == "" && net.ParseIP(u.Hostname()) == nil:
		a.bucket, a.server, _ = strings.Cut(u.Host, ".")
	default:
		a.server = u.Host
		a.bucketInHost = false
		a.bucket, a.prefix, _ = strings.Cut(path, "/")
	}

	const shortestBucket = 3 // so https://s3.example.org names none
	if a.server == "" || len(a.bucket) < shortestBucket || u.User != nil || u.RawQuery != "" {
		return s3Address{}, errS3Address
	}
	if a.prefix != "" {
		a.prefix += "/"
	}
	return a, nil
}
