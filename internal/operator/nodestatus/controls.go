package nodestatus

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// ControlsPath is the route that checks the cluster's security controls. Reading it needs sudo.
const ControlsPath = "sys/controls/check"

// Controls is the response at ControlsPath.
type Controls struct {
	Dangling   []DanglingControl      `json:"dangling"`
	Widened    []WidenedPolicy        `json:"widened_policies"`
	Roles      []projects.Overlap     `json:"role_overlaps"`
	Unverified []UnverifiedConnection `json:"unverified_connections"`
	Exceptions []string               `json:"exceptions"`
	// Security is the response at safeguard.ReportPath, if that was read.
	Security *safeguard.Report `json:"-"`
}

// Accepts reports whether an exception is known to cover an item of one of safeguard.OwnChecks. c may be nil.
func (c *Controls) Accepts(name, item string) bool {
	return c != nil && safeguard.Profile{Exceptions: c.Exceptions}.Accepts(name, item)
}

// A DanglingControl refers to something that does not exist.
type DanglingControl struct{ Kind, Name, Detail string }

// A WidenedPolicy grants routes that were added after it was last written.
type WidenedPolicy struct{ Name, Detail string }

// An UnverifiedConnection leads to a database whose TLS certificate is not verified.
type UnverifiedConnection struct {
	Path     string
	Loopback bool
}

// CheckControls fills c.Controls from the first node that responds, of those that returned metrics. It is separate from Look
// because it makes the node parse all policies.
func (s *Surveyor) CheckControls(ctx context.Context, c *Cluster) {
	for _, n := range c.Nodes {
		if n.Numbers == nil {
			continue
		}
		c.ControlsFailure = s.request(ctx, n.Address, 0, func(ctx context.Context, to *client.Client) error {
			read := func(path string, out any) error {
				answer, err := to.Paths.Read(ctx, path, client.PathOptions{Consistency: client.Local()})
				if err != nil {
					return err
				}
				return answer.Decode(out)
			}
			if err := read(ControlsPath, &c.Controls); err != nil || n.Status.FeatureLevel < levels.Safeguards {
				return err
			}
			return read(safeguard.ReportPath, &c.Controls.Security)
		})
		// A token for monitoring may lack the permission, and an earlier release lacks the route.
		err := c.ControlsFailure
		unsupported := errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrInvalid) && n.Status.FeatureLevel < levels.Current
		if err == nil || errors.Is(err, client.ErrDenied) || unsupported {
			c.ControlsFailure = nil
			return
		}
	}
}
