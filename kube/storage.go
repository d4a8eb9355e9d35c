package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/text/humanize"
)

// s3Storage is spec.s3 of a Backup.
type s3Storage struct {
	Provider string
	Region   string
	Endpoint string

	Bucket string
	Prefix string

	SecretName     string
	ForcePathStyle *bool
}

// location splits the bucket and the prefix as TiDB Operator does. The clean job deletes all objects below
// the prefix. The prefix is empty for a whole bucket, and otherwise ends with a slash.
func (s *s3Storage) location() (bucket, prefix string) {
	bucket, prefix, _ = strings.Cut(strings.Trim(s.Bucket, "/")+"/"+strings.Trim(s.Prefix, "/"), "/")
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}

	return bucket, prefix
}

func (s *s3Storage) String() string {
	bucket, prefix := s.location()
	return "s3://" + bucket + "/" + prefix
}

// overlaps reports whether one of the two locations contains the other.
func (s *s3Storage) overlaps(other *s3Storage) bool {
	a, b := s.String(), other.String()

	return s.Endpoint == other.Endpoint && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a))
}

// contents summarizes the objects below a prefix.
type contents struct {
	objects int
	more    bool // the listing stopped at maxListedObjects
	bytes   uint64
	meta    bool // backupmeta exists; br writes it last
	uploads int  // incomplete multipart uploads
}

func (c *contents) isEmpty() bool { return c.objects == 0 && c.uploads == 0 }

func (c *contents) String() string {
	if c.isEmpty() {
		return "no objects and no unfinished uploads"
	}

	text := humanize.CountWithNoun(c.objects, "object") + ", " + humanize.FormatBytes(c.bytes)
	if c.more {
		text = "more than " + text
	}

	if c.uploads > 0 {
		text += ", " + humanize.CountWithNoun(c.uploads, "unfinished upload")
	}

	if c.meta {
		return text + ", with backupmeta"
	}

	return text + ", without backupmeta"
}

const (
	maxListedObjects = 1000
	storageTimeout   = 15 * time.Second
)

// listStorage lists the objects below the prefix of s. After any error the contents are unknown: even "no
// such bucket" does not prove that br wrote no data earlier.
func (k *kube) listStorage(ctx context.Context, s *s3Storage) (*contents, error) {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()

	client, err := k.s3Client(ctx, s)
	if err != nil {
		return nil, err
	}

	found := new(contents)
	bucket, prefix := s.location()

	below := minio.ListObjectsOptions{Prefix: prefix, Recursive: true}
	for object := range client.ListObjectsIter(ctx, bucket, below) {
		if object.Err != nil {
			return nil, object.Err
		}

		if found.objects == maxListedObjects {
			found.more = true
			break
		}

		found.objects++
		found.bytes += uint64(max(object.Size, 0))
	}

	uploads, err := minio.Core{Client: client}.ListMultipartUploads(ctx, bucket, prefix, "", "", "", maxListedObjects)
	if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload { // some servers return this for an empty list
		return nil, fmt.Errorf("list unfinished uploads: %w", err)
	}

	found.uploads = len(uploads.Uploads)

	meta := minio.ListObjectsOptions{Prefix: prefix + "backupmeta"}
	for object := range client.ListObjectsIter(ctx, bucket, meta) {
		found.meta = object.Err == nil
		break
	}

	return found, nil
}

func (k *kube) s3Client(ctx context.Context, s *s3Storage) (*minio.Client, error) {
	endpoint := cmp.Or(k.s3, s.Endpoint)

	switch {
	case endpoint == "" && s.Provider != "aws" && s.Provider != "":
		return nil, fmt.Errorf("the Backup specifies no endpoint for provider %s", s.Provider)
	case endpoint == "":
		endpoint = "https://s3.amazonaws.com"
	case !strings.Contains(endpoint, "://") && s.Provider == "ceph":
		endpoint = "http://" + endpoint
	case !strings.Contains(endpoint, "://"):
		endpoint = "https://" + endpoint
	}

	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, fmt.Errorf("read the endpoint: %w", err)
	}

	options := &minio.Options{
		Secure:       u.Scheme == "https",
		Region:       s.Region,
		BucketLookup: minio.BucketLookupPath,
		MaxRetries:   2,
	}
	if s.Provider == "alibaba" || s.Provider == "netease" || !ptr.Deref(s.ForcePathStyle, true) {
		options.BucketLookup = minio.BucketLookupDNS
	}

	if options.Creds, err = k.s3Credentials(ctx, s); err != nil {
		return nil, err
	}

	return minio.New(u.Host, options)
}

// s3Credentials returns the credentials that br uses. A Backup without a secret uses a cloud role that
// only pods have, so the user's AWS credentials are used instead.
func (k *kube) s3Credentials(ctx context.Context, s *s3Storage) (*credentials.Credentials, error) {
	if s.SecretName == "" {
		return credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{},
			&credentials.FileAWSCredentials{},
		}), nil
	}

	secret, err := get[corev1.Secret](ctx, k, secrets, s.SecretName)
	if err != nil {
		return nil, err
	}

	id, key := string(secret.Data["access_key"]), string(secret.Data["secret_key"])
	if id == "" || key == "" {
		return nil, fmt.Errorf("secret/%s is missing access_key or secret_key", s.SecretName)
	}

	return credentials.NewStaticV4(id, key, ""), nil
}
