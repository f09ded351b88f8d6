// Package kvpath parses a secret's path as users type it, with or without the mount.
package kvpath

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// Vault users put the mount before a path, secret/app/db, or copy secret/data/app/db from the HTTP API. Our commands take the
// mount in --mount. Without that flag, a leading mount is ignored. With it, the path is taken literally, which is how to reach a
// directory that has the same name as its mount.

// apiDirectories are the segments between the mount and a secret's path in the HTTP API.
var apiDirectories = []string{kvapi.Data, kvapi.Metadata}

// WithoutMount strips a leading mount from a path, and reports whether there was one. Only for a directory may the result be
// empty (the root), because a secret can have the mount's name.
func WithoutMount(path, mount string, directory bool) (string, bool) {
	below, found := strings.CutPrefix(strings.TrimPrefix(path, "/")+"/", strings.Trim(mount, "/")+"/")
	if !found || below == "" && !directory {
		return path, false
	}
	for _, dir := range apiDirectories {
		if rest, ok := strings.CutPrefix(below, dir); ok && (rest != "" || directory) {
			below = rest
			break
		}
	}
	return strings.TrimSuffix(below, "/"), true
}

// irreversible lists the commands that cannot be undone. They require an unambiguous path, because the user could mean a secret
// in a directory with the mount's name.
var irreversible = []string{"conclave kv destroy", "conclave kv metadata delete"}

// TakeMounts makes the commands of a group accept paths with a leading mount.
func TakeMounts(inv *cli.Invocation, group *cobra.Command) {
	for _, cmd := range group.Commands() {
		TakeMounts(inv, cmd)
		if !cmd.HasSubCommands() {
			TakeMount(inv, cmd)
		}
	}
}

// TakeMount makes a command accept a leading mount in its first argument.
func TakeMount(inv *cli.Invocation, cmd *cobra.Command) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || cmd.Flag("mount").Changed {
			return run(cmd, args)
		}
		path, found := WithoutMount(args[0], inv.Mount, cmd.Name() == "list")
		if found && keepsMeaning(inv, args[0], cmd.Name() == "list") {
			show.Tell(inv.Err, "warning",
				fmt.Sprintf("using the directory %s/ inside the mount; add --mount %s to make that explicit", inv.Mount, inv.Mount))
			found = false
		}
		if found && slices.Contains(irreversible, cmd.CommandPath()) {
			return exit.UsageError(fmt.Sprintf("Write %s. For a secret in a directory named %s/, add --mount %s.",
				show.ShellWord(path), inv.Mount, inv.Mount),
				"%q begins with the mount, and this cannot be undone", args[0])
		}
		if found {
			args[0] = path // the flag set shares this slice, so hints show the new path
		}
		err := run(cmd, args)
		if errors.Is(err, client.ErrNotFound) && !found {
			return errors.Join(err, inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				TellOtherMount(ctx, inv, c, args[0])
				return nil
			}))
		}
		return err
	}
}

// keepsMeaning reports whether something exists at the literal path, with its leading mount. Earlier releases took all such paths
// literally, and scripts written for them must still find their secrets.
func keepsMeaning(inv *cli.Invocation, path string, directory bool) (there bool) {
	path = strings.Trim(path, "/")
	err := inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		secrets, err := c.Secrets.At(inv.Mount), error(nil)
		if directory {
			_, err = secrets.List(ctx, path, client.ListOptions{Limit: 1})
		} else if _, err = secrets.GetMetadata(ctx, path, client.Consistency{}); errors.Is(err, client.ErrDenied) {
			_, err = secrets.Get(ctx, path, client.GetOptions{})
		}
		there = err == nil
		return nil
	})
	return there && err == nil // the command itself will hit the same error
}

// TellOtherMount warns if a path begins with another kv mount, which the user may have meant. It stays silent if the token cannot
// see that mount.
func TellOtherMount(ctx context.Context, inv *cli.Invocation, c *client.Client, path string) {
	// Looking up the path's mount would be denied if there is none, and be audited as a denied request.
	visible, err := offer.VisibleMounts(ctx, c)
	if err != nil {
		return
	}
	var mount offer.VisibleMount
	at := ""
	for name, m := range visible {
		if strings.HasPrefix(path+"/", name) && len(name) > len(at) {
			at, mount = name, m
		}
	}
	if mount.Type != "kv" || at == inv.Mount+"/" {
		return
	}
	name := strings.TrimSuffix(at, "/")
	below, _ := WithoutMount(path, name, true)
	instead := fmt.Sprintf("--mount %s %s", show.ShellWord(name), show.ShellWord(below))
	if mount.Options["version"] != "2" {
		instead = "'conclave api read " + show.ShellWord(path) + "', because it is kv version 1"
	}
	show.Tell(inv.Err, "warning", fmt.Sprintf("%s is a separate mount, but this command uses %s/%s; to use that mount, write %s", at, inv.Mount, path, instead))
}

// OfferSecrets completes a secret's path, with or without a leading mount.
func OfferSecrets(inv *cli.Invocation) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		front := ""
		if mount := strings.Trim(inv.Mount, "/") + "/"; !cmd.Flag("mount").Changed && strings.HasPrefix(typed, mount) {
			front = mount
			for _, dir := range apiDirectories {
				if strings.HasPrefix(typed, mount+dir) {
					front = mount + dir
				}
			}
		}
		paths, directive := offer.Names(inv, offer.SecretNames)(cmd, args, typed[len(front):])
		for i, path := range paths {
			paths[i] = front + path
		}
		return paths, directive
	}
}

// ParentOf is the directory of a path, as one would type it; "" is the root.
func ParentOf(path string) string {
	at := strings.LastIndexByte(strings.TrimSuffix(path, "/"), '/')
	if at <= 0 {
		return ""
	}
	return show.ShellWord(path[:at])
}
