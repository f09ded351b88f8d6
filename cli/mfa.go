package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/qr"
)

// A Factor is an MFA method that the cluster offers to one user.
type Factor struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	SelfEnrol bool   `json:"self_enrollment_enabled"`
	Codes     bool   `json:"has_codes"`
}

// Code reads a TOTP code. source is as for Credential.
func Code(inv *Invocation, source string) (string, error) {
	return inv.Credential("MFA code", source)
}

// ShowSecretForApp shows a TOTP secret: as a QR code on a terminal, and as text.
func ShowSecretForApp(inv *Invocation, answer *client.Answer) error {
	var enrolling struct{ URL string }
	if err := answer.Decode(&enrolling); err != nil {
		return err
	}
	u, err := url.Parse(enrolling.URL)
	if err != nil {
		return errors.New("the response contains no TOTP secret") // the parser's error would quote it
	}
	if code, err := qr.Encode(enrolling.URL); err == nil && inv.InIsTerminal { // a URL that is too long for a QR code can still be typed
		fmt.Fprint(inv.Err, code.Terminal())
	}
	show.Tell(inv.Err, "", "Set up MFA. Enter this key in your authenticator app: "+u.Query().Get("secret"))
	return nil
}

// SecondFactor completes a login whose response requires MFA, and returns any other response unchanged. source is as for Code.
func SecondFactor(ctx context.Context, inv *Invocation, c *client.Client, login *client.Answer, source string) (*client.Answer, error) {
	var asked struct {
		Demand struct {
			ID    string                            `json:"mfa_request_id"`
			Rules map[string]struct{ Any []Factor } `json:"mfa_constraints"`
		} `json:"mfa_requirement"`
	}
	if login.Auth != nil || login.Decode(&asked) != nil || asked.Demand.ID == "" {
		return login, nil
	}
	shown := map[string][]string{}
	for _, rule := range slices.Sorted(maps.Keys(asked.Demand.Rules)) {
		offers := asked.Demand.Rules[rule].Any
		if slices.ContainsFunc(offers, func(f Factor) bool { return shown[f.ID] != nil }) {
			continue
		}
		i := slices.IndexFunc(offers, func(f Factor) bool { return f.Codes })
		if i < 0 {
			i = slices.IndexFunc(offers, func(f Factor) bool { return f.SelfEnrol })
		}
		if i < 0 {
			return nil, exit.Fail(exit.Denied, errors.New("this login requires MFA, and you have no authenticator app enrolled"),
				"If you have a passkey, sign in to the web UI and enroll an app there. Otherwise ask an administrator to run 'conclave user mfa enroll'.")
		}
		if f := offers[i]; !f.Codes {
			secret, err := c.Paths.Write(ctx, "identity/mfa/method/totp/self-enroll",
				map[string]string{"mfa_request_id": asked.Demand.ID, "mfa_method_id": f.ID}, client.PathOptions{})
			if err == nil {
				err = ShowSecretForApp(inv, secret)
			}
			if err != nil {
				return nil, err
			}
		}
		code, err := Code(inv, source)
		if err != nil {
			return nil, err
		}
		shown[offers[i].ID] = []string{code}
	}
	return c.Paths.Write(ctx, "sys/mfa/validate", map[string]any{"mfa_request_id": asked.Demand.ID, "mfa_payload": shown}, client.PathOptions{})
}

// CodeFlag adds --code to a command that may need an MFA code.
func CodeFlag(cmd *cobra.Command, source *string) *cobra.Command {
	cmd.Flags().StringVar(source, "code", "", "read the MFA code from `@FILE` instead of prompting for it")
	return cmd
}
