package sys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/invitation"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/notify"
)

// This route is no mail relay. The text is fixed, each link must be a user's open invitation, and it goes only to that user's address.

type mailRequest struct {
	Channel engine.Text    `json:"channel" doc:"the alert channel whose mail server and sender to use"`
	Links   engine.Strings `json:"links" secret:"true" doc:"up to 100 invitation links; each goes to the metadata 'email' of its user's entity"`
}

func invitationRoutes() []engine.Route {
	return []engine.Route{core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: strings.TrimPrefix(users.MailPath, mounts.SystemPath), Writes: true,
		Sudo: true, Parallel: true, Summary: "Send open invitations to their users by e-mail."}, mailInvitations)}
}

// A mailing is the messages of one request.
type mailing struct {
	Server  alerts.Target
	Letters []invitationLetter
}

type invitationLetter struct {
	users.Delivery // with an Error, nothing is sent
	Text           string
}

func mailInvitations(c *core.Call, r *mailRequest) (*users.Deliveries, error) {
	if len(r.Links) == 0 || len(r.Links) > users.MaxInvitees {
		return nil, engine.Invalid("send 1 to %d links", users.MaxInvitees)
	}
	// Once the messages are sent, a user who accepts at once must not make them go out again.
	m := engine.Memory[mailing](c.Call)
	if m.Letters == nil {
		prepared, err := r.prepare(c)
		if err != nil {
			return nil, err
		}
		*m = prepared
	}
	return engine.Ask(c.Call, *m, sendInvitations)
}

func (r *mailRequest) prepare(c *core.Call) (m mailing, err error) {
	channel, err := alerts.ChannelNamed(c.Upkeep.Tx, string(r.Channel))
	if err != nil {
		return m, err
	}
	kind := ""
	if channel != nil {
		m.Server = channel.Target
		kind, _, err = notify.Describe(m.Server)
	}
	if err != nil || kind != "mail" {
		return m, cmp.Or[error](err, &engine.InvalidError{Why: "no alert channel of this name has a mail server: 'conclave alert channel list' shows them"})
	}
	for _, link := range r.Links {
		letter, err := letterFor(c, link)
		if err != nil {
			return m, err
		}
		if letter.Error == "" && slices.ContainsFunc(m.Letters, func(other invitationLetter) bool { return other.Error == "" && other.Login == letter.Login }) {
			return m, engine.Invalid("two links are for the same user")
		}
		m.Letters = append(m.Letters, letter)
	}
	return m, nil
}

// maxLink bounds an invitation link, in bytes.
const maxLink = 2048

func letterFor(c *core.Call, link string) (l invitationLetter, _ error) {
	i, err := invitation.Parse(link)
	origin, _, _ := strings.Cut(link, invitation.Page+"#")
	if u, failure := url.Parse(origin); err != nil || failure != nil || len(link) > maxLink || u.Scheme != "https" && u.Scheme != "http" ||
		origin != u.Scheme+"://"+u.Host || len(origin) > 256 {
		return l, engine.Invalid("one of the links is not an invitation to the web UI")
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return l, err
	}
	l.Login, l.Error = i.Name, "the invitation is unknown, used or expired"
	m, rest := table.Find(mounts.AuthPrefix + i.Mount + "/")
	if m == nil || rest != "" || engine.CheckName("user", strings.NewReplacer("@", "-", "+", "-").Replace(i.Name)) != nil {
		return l, nil
	}
	inviter := m.Manifest.Inviter
	if inviter == nil {
		return l, nil
	}
	until, hasPassword, matches, err := inviter.Invited(c.Tokens.Engines.Enter(m.ID), i.Name, i.Code)
	if err != nil || !matches || !c.Now().Before(until) {
		return l, err
	}
	entity, err := c.People.ByAlias(m.Accessor, i.Name)
	if err != nil {
		return l, err
	}
	if l.Email, l.Error = entity.Metadata["email"], ""; l.Email == "" {
		l.Error = "the user has no e-mail address"
	}
	opening := "You are invited to your organisation's Conclave secrets store."
	if hasPassword {
		opening = "An administrator has sent you a link to reset your Conclave password."
	}
	l.Text = fmt.Sprintf("%s\n\nOpen this link, and choose a password:\n\n%s\n\nYour user name is %s. The link works once, until %s.\n"+
		"Do not forward it: whoever has it can take over your account.\n", opening, i.Line(origin), i.Name, humanize.ShortStamp(until.UTC()))
	return l, nil
}

const (
	mailConnections = 3 // Microsoft 365 allows no more
	// mailTimeout is for all messages together, and leaves time to report each outcome.
	mailTimeout = 20 * time.Second
)

func sendInvitations(ctx context.Context, m mailing) (*users.Deliveries, error) {
	deadline := time.Now().Add(mailTimeout)
	if request, ok := ctx.Deadline(); ok && request.Add(-time.Second).Before(deadline) {
		deadline = request.Add(-time.Second)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	out := &users.Deliveries{Deliveries: make([]users.Delivery, len(m.Letters))}
	var senders sync.WaitGroup
	var mailer notify.Sender
	for first := range mailConnections {
		senders.Go(func() {
			for i := first; i < len(m.Letters); i += mailConnections {
				out.Deliveries[i] = m.Letters[i].send(ctx, &mailer, m.Server)
			}
		})
	}
	senders.Wait()
	return out, nil
}

func (l invitationLetter) send(ctx context.Context, mailer *notify.Sender, server alerts.Target) users.Delivery {
	if l.Error == "" && ctx.Err() != nil {
		l.Error, l.Deferred = "the mail server was too slow, so this message was not sent", true
	} else if l.Error == "" {
		server.To = []string{l.Email}
		if err := mailer.Mail(ctx, server, "Your invitation to Conclave", l.Text); err != nil {
			l.Error, l.Deferred = err.Error(), errors.Is(err, notify.ErrDeferred)
		}
	}
	return l.Delivery
}
