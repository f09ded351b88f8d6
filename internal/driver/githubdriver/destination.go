package githubdriver

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/google/go-github/v94/github"
	"golang.org/x/crypto/nacl/box"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// gitHub has the Actions secrets of a repository or of an environment. It returns neither values nor labels, only times.
type gitHub struct {
	client                         *connection.Client
	api                            *github.Client
	owner, repository, environment string
}

// Destination implements destination.Opener.
func (Driver) Destination(p syncapi.Place, c *connection.Client) (destination.Driver, error) {
	owner, repository, _ := strings.Cut(p.Target, "/")
	api, err := newAPI(c)
	return &gitHub{c, api, owner, repository, url.PathEscape(p.Environment)}, err
}

// publicKey returns the key with which the secrets of a place are encrypted. Reading it also shows that the place exists.
func (d *gitHub) publicKey(ctx context.Context) (*github.PublicKey, error) {
	return connection.Recent(d.client, d.owner+"/"+d.repository+"/"+d.environment, time.Minute, func() (key *github.PublicKey, err error) {
		if d.environment == "" {
			key, _, err = d.api.Actions.GetRepoPublicKey(ctx, d.owner, d.repository)
		} else {
			key, _, err = d.api.Actions.GetEnvPublicKey(ctx, d.owner, d.repository, d.environment)
		}
		if err == nil && key.GetKey() == "" {
			err = connection.ErrIncomplete
		}
		return key, explain(ctx, "reading the public key of "+d.owner+"/"+d.repository, err)
	})
}

// maxPages limits a list. GitHub's limit of secrets fits into the first page.
const maxPages = 10

// list returns all secrets by name. One request costs as much of the quota as reading one secret.
func (d *gitHub) list(ctx context.Context) (map[string]*github.Secret, error) {
	_, err := d.publicKey(ctx)
	all, options := map[string]*github.Secret{}, &github.ListOptions{PerPage: 100}
	for options.Page = 1; err == nil; options.Page++ {
		var page *github.Secrets
		if d.environment == "" {
			page, _, err = d.api.Actions.ListRepoSecrets(ctx, d.owner, d.repository, options)
		} else {
			page, _, err = d.api.Actions.ListEnvSecrets(ctx, d.owner, d.repository, d.environment, options)
		}
		if err != nil {
			break
		} else if page == nil || page.Secrets == nil || options.Page > maxPages ||
			slices.ContainsFunc(page.Secrets, func(s *github.Secret) bool { return s.GetCreatedAt().IsZero() }) {
			err = connection.ErrIncomplete
			break
		}
		for _, secret := range page.Secrets {
			all[secret.Name] = secret
		}
		if len(all) >= page.TotalCount {
			return all, nil
		}
	}
	return nil, explain(ctx, "listing the secrets of "+d.owner+"/"+d.repository, err)
}

func (d *gitHub) GetAll(ctx context.Context, names []string, _ bool) (map[string]destination.Remote, error) {
	secrets, err := d.list(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]destination.Remote{}
	for _, name := range names {
		all[name] = (destination.Remote{Names: len(secrets)})
		if secrets[name] != nil {
			all[name] = destination.Remote{Exists: true, Created: secrets[name].CreatedAt.UTC().Format(time.RFC3339),
				Revision: secrets[name].UpdatedAt.UTC().Format(time.RFC3339)}
		}
	}
	return all, nil
}

func (d *gitHub) Get(ctx context.Context, name string) (destination.Remote, error) {
	all, err := d.GetAll(ctx, []string{name}, true)
	return all[name], err
}

func (d *gitHub) Put(ctx context.Context, o destination.Object, was destination.Remote, _ destination.Stamp) (destination.Remote, error) {
	public, err := d.publicKey(ctx)
	if err != nil {
		return was, err
	}
	key, err := base64.StdEncoding.DecodeString(public.GetKey())
	if err != nil || len(key) != 32 {
		return was, &engine.OutsideError{System: "GitHub", Why: "its public key is malformed"}
	}
	sealed, err := box.SealAnonymous(nil, []byte(o.Value), (*[32]byte)(key), rand.Reader)
	if err != nil {
		return was, err
	}
	secret := github.SecretRequest{KeyID: public.GetKeyID(), EncryptedValue: base64.StdEncoding.EncodeToString(sealed)}
	if d.environment == "" {
		err = changed(d.api.Actions.CreateOrUpdateRepoSecret(ctx, d.owner, d.repository, o.Name, secret))
	} else {
		err = changed(d.api.Actions.CreateOrUpdateEnvSecret(ctx, d.owner, d.repository, d.environment, o.Name, secret))
	}
	if err != nil {
		return was, explain(ctx, "writing the secret", err)
	}
	now, err := d.Get(ctx, o.Name)
	if err != nil || !now.Exists { // it has no cause and is not Refused, because the write has happened
		return was, &engine.OutsideError{System: "GitHub", Why: "the secret was written, but could not be read back"}
	}
	return now, nil
}

func (d *gitHub) Delete(ctx context.Context, name string, _ destination.Remote, _ destination.Stamp) error {
	_, err := d.publicKey(ctx)
	if err != nil {
		return err
	}
	if d.environment == "" {
		err = changed(d.api.Actions.DeleteRepoSecret(ctx, d.owner, d.repository, name))
	} else {
		err = changed(d.api.Actions.DeleteEnvSecret(ctx, d.owner, d.repository, d.environment, name))
	}
	if notFound(err) {
		return nil
	}
	return explain(ctx, "deleting the secret", err)
}
