package operatorcmd

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/keyshare"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// Each operation that needs a threshold of key holders has one command. Every key holder runs the same command, on any machine,
// and submits their share.

// quorumFlags are the flags that all these commands have.
type quorumFlags struct {
	act        client.QuorumAct
	status     bool
	cancel     bool
	recipients []string
}

// add adds the flags to cmd. recipient is the help of --recipient; if it is empty, the operation has no result to encrypt.
func (f *quorumFlags) add(cmd *cobra.Command, recipient string) {
	cmd.Flags().BoolVar(&f.status, "status", false, "only show the progress")
	cmd.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the operation; once a key share was submitted, this needs a key share or a token with sudo")
	if recipient != "" {
		cmd.Flags().StringArrayVar(&f.recipients, "recipient", nil, recipient)
	}
	cmd.MarkFlagsMutuallyExclusive("status", "cancel")
	cmd.Args = noShareArguments
}

func noShareArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return exit.UsageError("Type it at the prompt or pipe it in. If that was a real key share, remove it from your shell history.",
			"%s does not accept a key share as an argument", cmd.CommandPath())
	}
	return nil
}

// A quorumRun is one run of such a command: the latest progress, and the results that are returned only once.
type quorumRun struct {
	client.Agreement
	password client.Token // only the key holder who started the attempt has it
}

// run performs the action that the flags select, and prints the result.
func (f *quorumFlags) run(inv *cli.Invocation, terms client.Terms, render func(*cli.Invocation, quorumRun) error) error {
	return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		if f.cancel {
			return abandon(ctx, inv, c.Operator, f.act)
		}
		now, err := c.Operator.Agreement(ctx, f.act)
		if err != nil {
			return err
		}
		run := quorumRun{Agreement: now}
		if f.status {
			return render(inv, run)
		}
		if terms.Recipients, err = readRecipients(f.recipients); err != nil {
			return err
		}
		if run.agreed() && !run.has(terms) {
			return exit.Fail(exit.Conflict, errOtherTerms, "Omit the flags to submit your key share for it, or cancel it first with --cancel. "+run.terms())
		}
		refused, err := run.take(ctx, inv, c.Operator, terms)
		if len(run.Shown) == 0 && !run.Verifying && !run.Complete {
			if err != nil {
				return err
			}
			if refused != nil {
				return refused
			}
			return errNoShareGiven()
		}
		// The result is printed even after an error, because it may contain a password that is returned only once.
		if shown := render(inv, run); shown != nil || err != nil {
			return cmp.Or(shown, err)
		}
		if len(run.Shares) > 0 && inv.InIsTerminal && inv.Format == show.FormatTable {
			refused, err = run.take(ctx, inv, c.Operator, terms)
			if shown := render(inv, run); shown != nil || err != nil {
				return cmp.Or(shown, err)
			}
		}
		if run.Complete || refused != nil && client.AsError(refused).Reason == client.ReasonShareRepeated {
			return nil
		}
		return refused
	})
}

// agreed reports whether any key holder has taken part yet.
func (r *quorumRun) agreed() bool { return r.Started && (len(r.Shown) > 0 || r.Verifying) }

var errOtherTerms = errors.New("another key holder has started this operation with different settings")

// has reports whether the attempt matches the given settings. Omitted settings match.
func (r *quorumRun) has(terms client.Terms) bool {
	for i, recipient := range terms.Recipients {
		name, err := shamir.NameRecipient(recipient)
		if err != nil || len(terms.Recipients) != len(r.Recipients) || name != r.Recipients[i] {
			return false
		}
	}
	if terms.Holders != nil && !slices.Equal(terms.Holders, r.Holders) {
		return false
	}
	if terms.PeerUnseal != nil && !samePeerTerms(terms.PeerUnseal, r.PeerUnseal) {
		return false
	}
	return (terms.NewShares == 0 || terms.NewShares == r.NewShares) && (terms.NewThreshold == 0 || terms.NewThreshold == r.NewThreshold)
}

// take submits shares until this phase has enough. If no share was submitted yet, the first one starts the attempt.
func (r *quorumRun) take(ctx context.Context, inv *cli.Invocation, o client.Operator, terms client.Terms) (refused, err error) {
	r.Shares = nil
	next, prompt := keyshare.Piped(inv.In), "Key share (not shown): "
	if r.Verifying {
		prompt = "New key share (not shown): "
	}
	if r.agreed() {
		show.Tell(inv.Err, "", r.terms())
	}
	if inv.InIsTerminal {
		next = keyshare.Prompted(ctx, inv, "Press Enter alone to stop. "+prompt, 255)
	}
	given := false
	return eachShare(inv, next, func(share client.Share) (enough bool, err error) {
		if given {
			show.Tell(inv.Err, "", r.progress())
		}
		var now client.Agreement
		if !r.agreed() {
			terms.Share = share
			now, err = o.Begin(ctx, r.Act, terms)
			if errors.Is(err, client.ErrConflict) { // someone else has started an attempt meanwhile, or the cluster cannot do it now
				if other, oerr := o.Agreement(ctx, r.Act); oerr == nil && other.Started {
					r.Agreement = other
					return false, exit.Fail(exit.Conflict, errors.New("another key holder has just started this operation, so your share was not used"),
						"Review its settings, and then run the command again: "+r.terms())
				}
			}
		} else {
			now, err = o.Agree(ctx, r.Agreement, share)
		}
		if err != nil {
			return false, err
		}
		r.Agreement = now
		if !now.OneTimePassword.IsZero() {
			r.password = now.OneTimePassword
		}
		given = true
		return now.Complete || len(now.Shares) > 0, nil
	})
}

// terms describes the attempt, for a key holder to review before submitting a share.
func (r *quorumRun) terms() string {
	text := fmt.Sprintf("In progress since %s", show.ShortStamp(r.BeganAt))
	if r.BeganFrom != "" {
		text += " from " + r.BeganFrom
	}
	if r.NewShares > 0 {
		text += fmt.Sprintf(": new shares, of which %d of %d will unseal a node", r.NewThreshold, r.NewShares)
	}
	if r.PeerUnseal != nil {
		text += ": peers unseal " + peerTermsText(*r.PeerUnseal)
	}
	if len(r.Holders) > 0 {
		text += "; for " + strings.Join(r.Holders, ", ")
	}
	if len(r.Recipients) > 0 {
		text += "; encrypted to " + strings.Join(r.Recipients, ", ")
	}
	return text + "; " + r.progress()
}

func (r *quorumRun) progress() string {
	var numbers []uint32
	for _, s := range r.Shown {
		numbers = append(numbers, s.Index)
	}
	if r.Verifying {
		return "verified " + progress(numbers, r.Required)
	}
	return "shown " + progress(numbers, r.Required)
}

// quorumView is the JSON and YAML output that all these operations share.
type quorumView struct {
	Started    bool        `json:"started"`
	Complete   bool        `json:"complete"`
	Required   int         `json:"required"`
	Shown      []shownView `json:"shown"`
	BeganAt    string      `json:"began_at,omitempty"`
	ExpiresAt  string      `json:"expires_at,omitempty"`
	Recipients []string    `json:"recipients,omitempty"`
}

type shownView struct {
	Index   uint32 `json:"index"`
	At      string `json:"at"`
	Address string `json:"address,omitempty"`
}

func (r *quorumRun) view() quorumView {
	v := quorumView{Started: r.Started, Complete: r.Complete, Required: r.Required, Shown: []shownView{},
		BeganAt: show.Stamp(r.BeganAt), ExpiresAt: show.Stamp(r.ExpiresAt), Recipients: r.Recipients}
	for _, s := range r.Shown {
		v.Shown = append(v.Shown, shownView{s.Index, show.Stamp(s.At), s.Address})
	}
	return v
}

// rows lists the submitted shares.
func (r *quorumRun) rows(out io.Writer) {
	for _, s := range r.Shown {
		show.Row(out, fmt.Sprintf("Share %d:", s.Index), strings.TrimSpace(show.ShortStamp(s.At)+" "+s.Address))
	}
}

// abandon cancels the attempt. It prompts for a share only if the cluster requires one.
func abandon(ctx context.Context, inv *cli.Invocation, o client.Operator, act client.QuorumAct) error {
	err := o.Abandon(ctx, act, client.Share{})
	if errors.Is(err, client.ErrDenied) {
		share, none := keyshare.Read(ctx, inv)()
		if errors.Is(none, io.EOF) {
			return err
		}
		if none != nil {
			return none
		}
		err = o.Abandon(ctx, act, share)
	}
	if err != nil {
		return err
	}
	return inv.Render(map[string]bool{"cancelled": true}, func(out io.Writer) { show.Row(out, "The operation is no longer in progress.") })
}

// readRecipients reads the recipients that are files: PGP keys, armored or binary.
func readRecipients(recipients []string) ([]string, error) {
	var all []string
	for i, r := range recipients {
		source := fmt.Sprint("key ", i+1)
		if file, isFile := strings.CutPrefix(r, "@"); isFile {
			source = file
			raw, err := bounded.PEM.ReadFile(file)
			if err != nil {
				return nil, exit.Fail(exit.Usage, fmt.Errorf("reading a recipient's key: %w", err), "Pass the output file of gpg --export KEY as @FILE.")
			}
			r = strings.TrimSpace(string(textfile.PEM(raw)))
			if _, err := shamir.NameRecipient(r); err == shamir.ErrRecipient { // no key in the text; it may be the binary output of gpg --export
				r = base64.StdEncoding.EncodeToString(raw)
			}
		}
		// Check it here, so that a secret key that was passed by mistake is not sent anywhere.
		name, err := shamir.NameRecipient(r)
		if err != nil {
			return nil, exit.UsageError("Use the output of 'age-keygen -y', or of 'gpg --export'.", "%s is no usable key: %v", source, err)
		}
		if strings.HasPrefix(name, "age1") { // nodes of earlier releases accept no text around it
			r = name
		}
		all = append(all, r)
	}
	return all, nil
}
