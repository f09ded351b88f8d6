package githubdriver

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/google/go-github/v88/github"
	"golang.org/x/crypto/nacl/box"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// gitHub has the Actions secrets of a repository or of an environment. It returns neither values nor labels, only times.
type gitHub struct {
	api                            *github.Client
	owner, repository, environment string

	mu  sync.Mutex // guards the fields below
	id  int        // of the repository, for an environment
	key *github.PublicKey
	// names is how many secrets there were when a missing one was first read.
	names *int
}

// Destination implements destination.Opener.
func (Driver) Destination(p syncapi.Place, c *connection.Client) (destination.Driver, error) {
	owner, repository, _ := strings.Cut(p.Target, "/")
	api, err := newAPI(c)
	return &gitHub{api: api, owner: owner, repository: repository, environment: url.PathEscape(p.Environment)}, err
}

// connect fetches the public key. That also shows that the repository is accessible, so that a later 404 is about a secret.
func (d *gitHub) connect(ctx context.Context) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.key != nil {
		return nil
	}
	var repository *github.Repository
	if d.environment == "" {
		d.key, _, err = d.api.Actions.GetRepoPublicKey(ctx, d.owner, d.repository)
	} else if repository, _, err = d.api.Repositories.Get(ctx, d.owner, d.repository); err == nil {
		d.id = int(repository.GetID())
		d.key, _, err = d.api.Actions.GetEnvPublicKey(ctx, d.id, d.environment)
	}
	if err == nil && d.key.GetKey() == "" {
		d.key, err = nil, connection.ErrIncomplete
	}
	return explain(ctx, "reading the public key of "+d.owner+"/"+d.repository, err)
}

// count returns the number of secrets, which GitHub limits.
func (d *gitHub) count(ctx context.Context) (_ int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names != nil {
		return *d.names, nil
	}
	var page *github.Secrets
	if one := (&github.ListOptions{PerPage: 1}); d.environment == "" {
		page, _, err = d.api.Actions.ListRepoSecrets(ctx, d.owner, d.repository, one)
	} else {
		page, _, err = d.api.Actions.ListEnvSecrets(ctx, d.id, d.environment, one)
	}
	if err == nil && page == nil {
		err = connection.ErrIncomplete
	}
	if err != nil {
		return 0, explain(ctx, "counting the secrets", err)
	}
	d.names = &page.TotalCount
	return page.TotalCount, nil
}

func (d *gitHub) Get(ctx context.Context, name string) (_ destination.Remote, err error) {
	if err := d.connect(ctx); err != nil {
		return destination.Remote{}, err
	}
	var secret *github.Secret
	if d.environment == "" {
		secret, _, err = d.api.Actions.GetRepoSecret(ctx, d.owner, d.repository, name)
	} else {
		secret, _, err = d.api.Actions.GetEnvSecret(ctx, d.id, d.environment, name)
	}
	if err == nil && secret.GetCreatedAt().IsZero() {
		err = connection.ErrIncomplete
	}
	if notFound(err) {
		names, err := d.count(ctx)
		return destination.Remote{Names: names}, err
	} else if err != nil {
		return destination.Remote{}, explain(ctx, "reading the secret", err)
	}
	return destination.Remote{Exists: true, Created: secret.CreatedAt.UTC().Format(time.RFC3339), Revision: secret.UpdatedAt.UTC().Format(time.RFC3339)}, nil
}

func (d *gitHub) Put(ctx context.Context, o destination.Object, was destination.Remote, _ destination.Stamp) (destination.Remote, error) {
	if err := d.connect(ctx); err != nil {
		return was, err
	}
	key, err := base64.StdEncoding.DecodeString(d.key.GetKey())
	if err != nil || len(key) != 32 {
		return was, &engine.OutsideError{System: "GitHub", Why: "its public key is malformed"}
	}
	sealed, err := box.SealAnonymous(nil, []byte(o.Value), (*[32]byte)(key), rand.Reader)
	if err != nil {
		return was, err
	}
	secret := &github.EncryptedSecret{Name: o.Name, KeyID: d.key.GetKeyID(), EncryptedValue: base64.StdEncoding.EncodeToString(sealed)}
	if d.environment == "" {
		err = changed(d.api.Actions.CreateOrUpdateRepoSecret(ctx, d.owner, d.repository, secret))
	} else {
		err = changed(d.api.Actions.CreateOrUpdateEnvSecret(ctx, d.id, d.environment, secret))
	}
	if err != nil {
		return was, explain(ctx, "writing the secret", err)
	}
	now, err := d.Get(ctx, o.Name)
	if err != nil || !now.Exists { // not Refused, because the write has happened
		return was, &engine.OutsideError{System: "GitHub", Why: "the secret was written, but could not be read back", Cause: err}
	}
	return now, nil
}

func (d *gitHub) Delete(ctx context.Context, name string, _ destination.Remote, _ destination.Stamp) (err error) {
	if err := d.connect(ctx); err != nil {
		return err
	}
	if d.environment == "" {
		err = changed(d.api.Actions.DeleteRepoSecret(ctx, d.owner, d.repository, name))
	} else {
		err = changed(d.api.Actions.DeleteEnvSecret(ctx, d.id, d.environment, name))
	}
	if notFound(err) {
		return nil
	}
	return explain(ctx, "deleting the secret", err)
}
