package servercmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/internal/operator/diagnose"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/server"
)

// DiagnoseMachine finds what prevents a node from starting on this machine, as "conclave server --check" does, examines the
// files of its data directory, and applies the diagnostic rules to what can be learned without starting it.
func DiagnoseMachine(inv *cli.Invocation, file, dataDir string) (*diagnose.Report, error) {
	from := sources{file: file, env: inv.Env, flags: map[string]string{}, readFile: readFileNamed}
	if dataDir != "" {
		from.flags["data-dir"] = dataDir
	}
	here := &nodestatus.Cluster{Time: time.Now()}
	cfg, err := from.load()
	if err != nil {
		return diagnose.Examine(here, obstacles(err)...), nil
	}
	here.Nodes = []nodestatus.Node{{Name: cfg.NodeName, Numbers: server.Examine(cfg)}}
	if len(cfg.Maintenance) > 0 {
		cfg.HTTP.Address = "off" // serveMaintenance has that port
	}
	notes, err := server.Check(cfg)
	found := obstacles(err)
	for _, note := range notes {
		found = append(found, diagnose.Finding{Check: "start", Severity: diagnose.Note, Problem: note,
			Next: "To run all checks, run this on the node's machine while the node is stopped."})
	}
	data := dataFindings(server.CheckData(context.Background(), cfg))
	all := slices.DeleteFunc(slices.Clone(found), func(f diagnose.Finding) bool { // both checks read the identity
		return slices.ContainsFunc(data, func(d diagnose.Finding) bool { return d.Problem == f.Problem })
	})
	report := diagnose.Examine(here, append(all, data...)...)
	if len(data) == 0 {
		report.Passed = append([]string{"data"}, report.Passed...)
	}
	if len(found) == 0 && !slices.ContainsFunc(data, func(f diagnose.Finding) bool { return f.Severity == diagnose.Critical }) {
		report.Passed = append([]string{"start"}, report.Passed...)
	}
	return report, nil
}

// dataFindings turns the result of examining the data directory into findings.
func dataFindings(r server.DataReport) (all []diagnose.Finding) {
	add := func(severity diagnose.Severity, errs []error) {
		for _, err := range errs {
			all = append(all, diagnose.Finding{Check: "data", Severity: severity, Problem: err.Error(), Next: ServerFailure("checking", err).Hint})
		}
	}
	add(diagnose.Critical, r.Critical)
	add(diagnose.Warning, r.Warnings)
	add(diagnose.Note, r.Skipped)
	return all
}

// obstacles turns each of the joined errors into a finding.
func obstacles(err error) (all []diagnose.Finding) {
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		for _, e := range many.Unwrap() {
			all = append(all, obstacles(e)...)
		}
		return all
	}
	if err == nil {
		return nil
	}
	return []diagnose.Finding{{Check: "start", Severity: diagnose.Critical, Problem: err.Error(),
		Next: cmp.Or(ServerFailure("checking", err).Hint, "Correct that, and run this again.")}}
}
