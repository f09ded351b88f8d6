package machine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// A process holds what /proc shows of a process.
type process struct {
	pid       int
	name      string
	env, args []string
}

func (p process) String() string { return fmt.Sprintf("process %d (%s)", p.pid, p.name) }

// processes scans the environments and arguments of all processes. A variable that many have inherited is scanned once, and its
// location gives their number.
func (s *Source) processes(ctx context.Context, out scan.Out) error {
	pids, err := os.ReadDir("/proc")
	if err != nil {
		return fmt.Errorf("listing processes: %w", err)
	}
	own, err := os.Stat("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("identifying this executable: %w", err)
	}
	variables, arguments := map[string][]process{}, map[string][]process{}
	for _, entry := range pids {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue // not a process directory
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		dir := filepath.Join("/proc", entry.Name())
		if program, err := os.Stat(filepath.Join(dir, "exe")); err == nil && os.SameFile(own, program) || s.Leave != nil && s.Leave(pid) {
			continue
		}
		p, err := read(dir, pid)
		switch {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH):
			continue // the process has exited
		case errors.Is(err, fs.ErrPermission):
			out.Skip(p.String(), "its environment belongs to another user")
		case err != nil:
			out.Skip(p.String(), scan.Unreadable(err))
		}
		for _, variable := range p.env {
			variables[variable] = append(variables[variable], p)
		}
		if len(p.args) > 1 {
			line := commandLine(p.args)
			arguments[line] = append(arguments[line], p)
		}
	}
	search := fields.Search{Out: out, Rule: "process-environment", Title: "Secret-named environment variable of a process", Literal: true}
	for variable, having := range variables {
		name, value, _ := strings.Cut(variable, "=")
		search.Place = scan.Place{Path: "environment/" + scan.Path(name), Origin: owners(having)}
		if err := text(search, variable, fields.Field{Node: &fields.Node{Kind: fields.Text, Value: value}, Names: []string{name}}); err != nil {
			return err
		}
	}
	search.Literal = false // a shell's arguments can include a script
	search.Rule, search.Title = "process-argument", "Secret in a process's arguments, which all local users can see"
	for line, having := range arguments {
		search.Place = scan.Place{Path: "arguments/" + scan.Path(having[0].name), Origin: owners(having)}
		if err := text(search, line, fields.Field{Node: &fields.Node{Kind: fields.Text, Value: line}, Names: []string{"command"}}); err != nil {
			return err
		}
	}
	return nil
}

// text passes text to the rules, and also scans it by field names.
func text(s fields.Search, raw string, f fields.Field) error {
	s.Out.Read(len(raw))
	if err := s.Out.Text(scan.Text{Place: s.Place, Decoded: true, Raw: raw}); err != nil {
		return err
	}
	s.Whole = true
	return s.Field(f)
}

// owners names the processes that share a value, oldest first.
func owners(all []process) string {
	slices.SortFunc(all, func(a, b process) int { return cmp.Compare(a.pid, b.pid) })
	if len(all) > 1 {
		return fmt.Sprintf("%s and %d more", all[0], len(all)-1)
	}
	return all[0].String()
}

// read reads a process from /proc. On an error, it also returns what it could read.
func read(dir string, pid int) (process, error) {
	p := process{pid: pid, name: "?"}
	name, err1 := bounded.Data.ReadFile(filepath.Join(dir, "comm"))
	if err1 == nil {
		p.name = strings.TrimSpace(string(name))
	}
	args, err2 := bounded.Data.ReadFile(filepath.Join(dir, "cmdline"))
	env, err3 := bounded.Data.ReadFile(filepath.Join(dir, "environ"))
	p.args, p.env = split(args), split(env)
	return p, cmp.Or(err1, err2, err3)
}

func split(list []byte) (all []string) {
	for part := range bytes.SplitSeq(bytes.TrimRight(list, "\x00"), []byte{0}) {
		if len(part) > 0 {
			all = append(all, string(part))
		}
	}
	return all
}

// commandLine formats arguments as a shell command.
func commandLine(args []string) string {
	out := make([]string, len(args))
	for i, arg := range args {
		out[i] = arg
		if strings.ContainsAny(arg, " \t\n;&|<>()") && !strings.Contains(arg, `"`) && i > 0 {
			out[i] = `"` + arg + `"`
			if name, value, ok := strings.Cut(arg, "="); ok && !strings.ContainsAny(name, " \t\n;&|<>()") {
				out[i] = name + `="` + value + `"`
			}
		}
	}
	return strings.Join(out, " ")
}
