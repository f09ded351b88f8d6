package git

import (
	"context"
	"io"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// ReadVersion returns the version of a file that a scan.Place names by its Object. folder is any folder of the repository.
func ReadVersion(ctx context.Context, folder, object string) (text []byte, _ error) {
	err := stream(ctx, folder, func(out io.Reader) (err error) {
		text, err = bounded.Bulk.Read(out, "git object "+object)
		return err
	}, "cat-file", "blob", object)
	return text, err
}
