package incidentcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
)

// An opening is one use of "conclave incident open".
type opening struct {
	runFlags
	inv   *cli.Invocation
	wish  incident.Wish
	since input.Moment
	token string
}

func open(inv *cli.Invocation) *cobra.Command {
	o := &opening{inv: inv, since: input.Moment{Now: time.Now}}
	cmd := &cobra.Command{Use: "open", Short: "Show who and what a leak affects, then suspend, revoke and rotate", Args: cli.ExactArgs(),
		Long: "Identify the leak with one flag; without one, the command prompts for a leaked token. It offers to lock a leaked\n" +
			"login or token out at once. Then it shows the plan on one screen, and asks once. Steps that may stop an application\n" +
			"wait for your decision, and a rotated secret keeps its old value valid until every application has the new one.\n\n" +
			exitCodes,
		Example: "  conclave incident open --secret database/static-creds/web\n  conclave incident open                       # paste the token\n" +
			"  conclave incident open --identity userpass/bob --since 168h --drill",
		RunE: func(*cobra.Command, []string) error { return o.run() }}
	o.add(cmd)
	flags, w := cmd.Flags(), &o.wish
	flags.StringVar(&w.Secret, "secret", "", "the secret, role, certificate or issuer at `PATH` has leaked")
	flags.StringVar(&w.Identity, "identity", "", "the credentials of `WHO` have leaked, such as userpass/bob")
	flags.StringVar(&w.Accessor, "token-accessor", "", "the token with this `ACCESSOR` has leaked")
	flags.StringVar(&o.token, "leaked-token", "", "the token in `@FILE` has leaked; - for standard input")
	flags.StringVar(&w.Finding, "finding", "", "the secret in the finding `ID` has leaked; use MOUNT/ID for a mount other than findings")
	flags.Var(&o.since, "since", "assume that the leak began at `TIME`: a date or an age (default: 30 days)")
	flags.BoolVar(&w.Now, "now", false, "revoke old values immediately, even though applications fail until they have the new ones")
	flags.BoolVar(&w.Force, "force", false, "suspend, revoke and revert without a decision, even though applications that depend on it stop")
	flags.StringArrayVar(&w.Freeze, "freeze", nil, "also suspend `WHO`; may be repeated")
	flags.StringArrayVar(&w.Review, "review", nil, "only list the changes whose path or identity matches `PATTERN`, and do not revert them; may be repeated")
	flags.BoolVar(&w.Drill, "drill", false, "check each step, and change nothing")
	cmd.MarkFlagsMutuallyExclusive("secret", "identity", "token-accessor", "leaked-token", "finding")
	_ = cmd.RegisterFlagCompletionFunc("secret", func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) { // the flag exists
		return kvpath.OfferSecrets(inv)(cmd, nil, typed)
	})
	return cmd
}

func (o *opening) run() error {
	if err := o.completeWish(); err != nil {
		return err
	}
	plan, stored, err := o.plan()
	if refusal := incident.IsRefusal(err); refusal != nil {
		return exit.Fail(exit.Usage, refusal, refusal.Hint)
	}
	if err != nil {
		return err
	}
	if stored != nil {
		plan = stored
	}
	if err := o.present(o.inv, plan); err != nil {
		return err
	}
	if err := o.confirm(o.inv, plan); err != nil && stored != nil {
		return exit.Fail(exit.Usage, fmt.Errorf("%s stays locked out, and no other step was run", plan.Target),
			fmt.Sprintf("'conclave incident run %d' continues.", stored.ID))
	} else if err != nil {
		return err
	}
	return o.inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		if stored == nil {
			stored, err = o.store(ctx, c, plan)
			if err != nil {
				return err
			}
			show.Tell(o.inv.Err, "", stored.Title())
		}
		return o.execute(ctx, o.inv, c, stored)
	})
}

func (o *opening) completeWish() error {
	if o.since.Index != 0 {
		return exit.UsageError("Give a date, or an age such as 7d.", "--since does not accept an index")
	}
	if err := answers.CheckSheetFile(o.output); err != nil {
		return err
	}
	w := &o.wish
	w.Why = o.inv.Why()
	w.Since = time.Now().Add(-insight.Month)
	if o.since.Given() {
		w.Since = o.since.Time
	}
	if w.Secret+w.Identity+w.Accessor+w.Finding != "" {
		return nil
	}
	token, err := o.inv.Credential("leaked token", o.token)
	w.Token = strings.Trim(token, " \t\"'\ufeff")
	return err
}

// plan also stores the incident if the attacker was locked out, so that the lock-out is recorded even if the rest is not confirmed.
func (o *opening) plan() (plan, stored *incident.Incident, _ error) {
	err := o.inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		lockedOut := false
		o.wish.LockOut = func(steps []incident.Step) bool {
			lockedOut = o.offerLockOut(ctx, steps)
			return lockedOut
		}
		plan, err = incident.Plan(ctx, incidents.API{Paths: c.Paths}, o.wish)
		if err != nil && lockedOut {
			return exit.Fail(exit.Waiting, fmt.Errorf("the search has failed after the lock-out: %w", err),
				"Open the incident again with --identity WHO. The lock-out stays in effect.")
		}
		if err == nil && lockedOut {
			stored, err = o.store(ctx, c, plan)
		}
		return err
	})
	return plan, stored, err
}

// offerLockOut reports whether to run some steps before the search.
func (o *opening) offerLockOut(ctx context.Context, steps []incident.Step) bool {
	what := steps[0].Words()
	if len(steps) > 1 {
		what = "revoke its " + show.Count(len(steps), "token")
	}
	if o.yes {
		return true
	}
	if !o.inv.InIsTerminal {
		return false
	}
	answer := make(chan bool, 1)
	go func() { answer <- askYesOrNo(o.inv, "The search may take a while. First "+show.Printable(what)+"?") }()
	select {
	case yes := <-answer:
		return yes
	case <-ctx.Done():
		return false
	}
}

// askYesOrNo repeats a question until it gets an answer. The end of the input means no.
func askYesOrNo(inv *cli.Invocation, question string) bool {
	for {
		fmt.Fprintf(inv.Err, "%s Type yes or no: ", question)
		var word string
		_, err := fmt.Fscanln(inv.In, &word)
		switch strings.ToLower(word) {
		case "yes", "y":
			return true
		case "no", "n":
			return false
		}
		if err != nil && word == "" && !strings.Contains(err.Error(), "newline") {
			return false
		}
	}
}

func (o *opening) store(ctx context.Context, c *client.Client, plan *incident.Incident) (*incident.Incident, error) {
	i, err := runnerOf(o.inv, c).Open(ctx, plan)
	if err != nil {
		return nil, err
	}
	if !i.Covers(plan) {
		return nil, exit.Fail(exit.Conflict, fmt.Errorf("incident %d is open for the same %s, and has other steps left", i.ID, i.Target.Kind),
			fmt.Sprintf("Continue it with 'conclave incident run %d'. If this is a different leak, close that incident first.", i.ID))
	}
	return i, nil
}
