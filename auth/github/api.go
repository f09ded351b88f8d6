package github

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	gogithub "github.com/google/go-github/v94/github"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/provider/githubapi"
)

// This file calls GitHub's REST API. All of it runs in engine.Work or engine.Ask.

const (
	system = "GitHub"
	// timeout bounds all requests of one login.
	timeout = 20 * time.Second
	// maxListed bounds a user's organizations, and their teams.
	maxListed = 2000
)

// newHTTPClient limits connections, because anyone can attempt a login.
func newHTTPClient() *http.Client {
	return httpclient.New(httpclient.Options{Timeout: 10 * time.Second, MaxBody: 4 << 20, MaxConns: 32})
}

// connect returns a client for one user. Without a token it is anonymous.
func (b *Backend) connect(c credential) (*gogithub.Client, error) {
	return githubapi.New(b.client, c.API, string(c.Token))
}

// An organizationQuery asks for the id of an organization.
type organizationQuery struct{ api, name string }

func (b *Backend) findOrganization(ctx context.Context, q organizationQuery) (engine.Int, error) {
	api, err := b.connect(credential{API: q.api})
	if err != nil {
		return 0, err
	}
	organization, _, err := api.Organizations.Get(ctx, q.name)
	why := "its response has no id"
	if err != nil {
		why, _ = explain(ctx, err)
	} else if organization.GetID() > 0 {
		return engine.Int(organization.GetID()), nil
	}
	return 0, platform.Invalid("looking up the organization at GitHub: " + why + "; check organization and base_url, or set organization_id")
}

// A memberQuery asks whose credential this is, and for their teams in an organization.
type memberQuery struct {
	credential
	organizationID int64
}

type member struct {
	login, organization string
	teams               []string // names and slugs; never nil
}

func (b *Backend) findMember(ctx context.Context, q memberQuery) (member, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	api, err := b.connect(q.credential)
	if err != nil {
		return member{}, err
	}
	user, _, err := api.Users.Get(ctx, "")
	if err != nil {
		return member{}, q.failure(ctx, err)
	}
	m, pages := member{login: user.GetLogin(), teams: []string{}}, &gogithub.ListOptions{PerPage: 100}
	err = each(api.Organizations.ListIter(ctx, "", pages), func(o *gogithub.Organization) {
		if o.GetID() == q.organizationID {
			m.organization = o.GetLogin()
		}
	})
	switch {
	case err != nil:
		return member{}, q.failure(ctx, err)
	case m.login == "" || len(m.login) > 256 || len(m.organization) > 256:
		return member{}, platform.Unavailable(system, "its response has no valid name; check base_url")
	case m.organization == "":
		return member{}, denied(fmt.Sprintf("%q is not a member of the organization, or the token lacks read:org or the authorization for SSO", m.login))
	}
	err = each(api.Teams.ListUserTeamsIter(ctx, pages), func(t *gogithub.Team) {
		if t.GetOrganization().GetID() == q.organizationID {
			m.teams = append(m.teams, t.GetName(), t.GetSlug())
		}
	})
	if err != nil {
		return member{}, q.failure(ctx, err)
	}
	slices.Sort(m.teams)
	m.teams = slices.Compact(m.teams)
	return m, nil
}

var errTooMany = errors.New("the user has more than 2000 organizations or teams")

// each visits a complete list or fails, because omitting a team could drop a deny policy.
func each[T any](list iter.Seq2[T, error], visit func(T)) error {
	n := 0
	for item, err := range list {
		n++
		if err != nil {
			return err
		} else if n > maxListed {
			return errTooMany
		}
		visit(item)
	}
	return nil
}

// failure returns the error of a login for an error of the library.
func (q memberQuery) failure(ctx context.Context, err error) error {
	why, final := explain(ctx, err)
	if !final {
		return platform.Unavailable(system, why)
	}
	if rejected, ok := errors.AsType[*gogithub.ErrorResponse](err); ok {
		why += fmt.Sprintf(": %.200q", strings.ReplaceAll(rejected.Message, string(q.Token), "[redacted]"))
	}
	return denied("asking GitHub: " + why)
}

// explain describes an error of the library without quoting a response. final is false if a retry may succeed.
func explain(ctx context.Context, err error) (why string, final bool) {
	var rejected *gogithub.ErrorResponse
	switch {
	case errors.Is(err, errTooMany):
		return err.Error(), true
	case errors.As(err, new(*gogithub.RateLimitError)), errors.As(err, new(*gogithub.AbuseRateLimitError)):
		return "its rate limit is exceeded", false
	case errors.As(err, &rejected):
		status := rejected.Response.StatusCode
		return fmt.Sprintf("it returned status %d", status), status/100 == 4 && status != http.StatusTooManyRequests
	case errors.As(err, new(*url.Error)):
		return reach.Why(ctx, err), false
	}
	return "its response is not that of GitHub's API", false
}
