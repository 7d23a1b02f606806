package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/homeiac/homelab/internal/errdefs"
)

// Credentials open a bucket.
type Credentials struct {
	keyID, secret, region string
}

const credentialsForm = "the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=..."

// ParseCredentials reads lines of KEY=VALUE with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and optionally AWS_REGION.
// An environment file and an AWS credentials file with one profile both have that form. Errors quote no value.
func ParseCredentials(text []byte) (Credentials, error) {
	var c Credentials
	fields := map[string]*string{"AWS_ACCESS_KEY_ID": &c.keyID, "AWS_SECRET_ACCESS_KEY": &c.secret, "AWS_REGION": &c.region}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		key = strings.ToUpper(strings.TrimSpace(key))
		switch field := fields[key]; {
		case field == nil:
		case *field != "":
			return Credentials{}, errdefs.Errorf(errdefs.ErrInvalid, "it sets %s twice; keep one", key)
		default:
			*field = strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	if c.keyID == "" || c.secret == "" {
		return Credentials{}, errdefs.Errorf(errdefs.ErrInvalid, "it needs %s", credentialsForm)
	}
	return c, nil
}

// bucket is a Place in S3.
type bucket struct {
	client       *minio.Client
	name, prefix string
}

// NewS3 returns the Place at https://HOST/BUCKET or https://HOST/BUCKET/FOLDER. It uses no other server and no other
// credentials: not those of the environment, and no metadata service. It never creates the bucket.
func NewS3(address string, c Credentials) (Place, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" || strings.Trim(u.Path, "/") == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "write a bucket as https://HOST/BUCKET or https://HOST/BUCKET/FOLDER")
	}
	secure := u.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.DisableKeepAlives = true // a Place has no Close
	b := new(bucket)
	b.client, err = minio.New(u.Host, &minio.Options{
		Creds: credentials.NewStaticV4(c.keyID, c.secret, ""), Region: c.region, Secure: secure, Transport: transport, MaxRetries: 2,
	})
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	if b.name, b.prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); b.prefix != "" {
		b.prefix += "/"
	}
	return b, nil
}

func (b *bucket) List(ctx context.Context) ([]File, error) {
	var files []File
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
		if o.Err != nil {
			return nil, s3Error(o.Err)
		}
		files = append(files, File{Name: strings.TrimPrefix(o.Key, b.prefix), Bytes: o.Size})
	}
	return backupsAmong(files), ctx.Err()
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	return body, s3Error(err)
}

// Put sends one request, because an upload in parts needs a buffer, and leaves its parts behind when it is interrupted.
func (b *bucket) Put(ctx context.Context, f File, from io.Reader) error {
	if err := checkName(f.Name); err != nil {
		return err
	}
	_, err := b.client.PutObject(ctx, b.name, b.prefix+f.Name, from, f.Bytes, minio.PutObjectOptions{DisableMultipart: true})
	return s3Error(err)
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	return s3Error(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

// s3Error gives an error its kind, and says whether the server has answered.
func s3Error(err error) error {
	if err == nil {
		return nil
	}
	if answer := minio.ToErrorResponse(err); answer.Code == minio.NoSuchKey {
		return errdefs.Errorf(errdefs.ErrNotFound, "the bucket has no such backup")
	} else if answer.Code != "" {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the S3 server answers %s: %.200s", answer.Code, strings.TrimSuffix(cmp.Or(answer.Message, "no reason"), "."))
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "the S3 server does not answer: %w", err)
}
