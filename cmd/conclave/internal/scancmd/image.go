package scancmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/image"
	"github.com/conclave-secrets/conclave/scan/rules"
)

const scanImageManual = `Find secrets in a container image.

The image is a file or folder written by 'docker save', 'podman save' or a similar tool, or a
reference such as registry.internal/shop:1.2, which is pulled from its registry with the credentials
of 'docker login'. A local file or folder of that name takes precedence.

The scan reads the files of every layer, including those that a later layer deletes or replaces,
because anyone with the image can still read them. It also reads the environment, labels, entry
point and command, and the build history with its arguments.`

func scanImageCommand(inv *cli.Invocation, r *scanRequest) *cobra.Command {
	var platform string
	cmd := &cobra.Command{
		Use:   "image REF|TAR",
		Short: "Scan all layers and the configuration of a container image",
		Long:  scanImageManual,
		Example: `  conclave scan image registry.internal/shop:1.2
  conclave scan image shop.tar
  docker save shop -o shop.tar && conclave scan image shop.tar`,
		Args: cli.ExactArgs("REF|TAR"),
		RunE: func(_ *cobra.Command, args []string) error {
			return explainImage(args[0], scanSource(inv, r, func(_ context.Context, set *rules.Set) (scan.Source, error) {
				return openImage(args[0], platform, set.Passes)
			}, scan.Shared))
		},
	}
	cmd.Flags().StringVar(&platform, "platform", "linux/"+runtime.GOARCH, "`OS/ARCH` to pull from a multi-platform image")
	cli.Complete(cmd, "platform", "linux/amd64", "linux/arm64")
	return offer.OfferFiles(cmd)
}

// openImage opens a file or folder if there is one, and otherwise an image in a registry.
func openImage(arg, platform string, passes func(string) bool) (scan.Source, error) {
	_, err := os.Stat(arg)
	if err == nil {
		return image.Open(arg, passes), nil
	}
	if strings.HasPrefix(arg, ".") || strings.HasPrefix(arg, "/") || strings.Contains(arg, ".tar") {
		return nil, exit.Fail(exit.Usage, err, "Give a file or folder from 'docker save', or an image in a registry.")
	}
	source, err := image.Pull(arg, platform, passes)
	return source, err
}

// explainImage adds a hint to an error from opening an image.
func explainImage(arg string, err error) error {
	if _, ok := errors.AsType[*image.NoImageError](err); ok {
		if _, missing := os.Stat(arg); missing == nil { // such as what 'docker export' writes
			return exit.Fail(exit.Usage, err,
				fmt.Sprintf("'conclave scan %s' scans files that are not images. 'docker save' writes an image to a file.", show.ShellWord(arg)))
		}
		return exit.Fail(exit.Usage, err, "Give a file or folder from 'docker save', or an image in a registry.")
	}
	var refused *image.RegistryError
	if !errors.As(err, &refused) {
		return err
	}
	switch refused.Status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return exit.Fail(exit.Denied, err, fmt.Sprintf("Log in with 'docker login %s', or check the name of the image.", refused.Host))
	case http.StatusNotFound:
		return exit.Fail(exit.NotFound, err, "Check the name and the tag of the image.")
	}
	return exit.Fail(exit.Server, err, "If this machine cannot reach the registry, save the image with 'docker save' and scan the file.")
}
