package surface

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

var (
	flagLine    = regexp.MustCompile(`^ +(?:-(\w), )?(?: +)?--([\w-]+)(\[=true(?:\|false)?\])?(?: (\S+))?(?:   .*)?$`)
	defaultText = regexp.MustCompile(`\(default (.*?)\)$`)
	exitCode    = regexp.MustCompile(`\b(\d) (\w[^,.]*)`)
	commandLine = regexp.MustCompile(`^  ([a-z][\w-]*) +\S`)
)

// commands lists the flags, subcommands and aliases of the command at path, and the exit codes, from the binary's help.
func commands(ctx context.Context, binary string, path ...string) ([]string, error) {
	out, err := helpText(ctx, binary, path)
	if err != nil {
		return nil, err
	}
	h := readHelp(out)
	below := make([][]string, len(h.commands))
	var group errgroup.Group
	group.SetLimit(2)
	for i, c := range h.commands {
		if c != "help" {
			group.Go(func() (err error) {
				below[i], err = commands(ctx, binary, append(slices.Clone(path), c)...)
				return err
			})
		}
	}
	err = group.Wait()
	lines := append(h.lines(path), slices.Concat(below...)...)
	for _, alias := range h.aliasesOf(path) {
		more, aliasErr := commands(ctx, binary, append(slices.Clone(path[:len(path)-1]), alias)...)
		lines, err = append(lines, more...), errors.Join(err, aliasErr)
	}
	return lines, err
}

func helpText(ctx context.Context, binary string, path []string) (string, error) {
	out, err := exec.CommandContext(ctx, binary, append(slices.Clone(path), "--help")...).Output()
	if err != nil {
		return "", fmt.Errorf("reading the help of %q: %w", path, err)
	}
	return string(out), nil
}

// AddHidden adds the released commands that the binary accepts although no help lists them, with their flags. A word that is not a
// command gets the help of the words before it.
func (s *Surface) AddHidden(ctx context.Context, binary string, released []string) error {
	var found []string
	texts := map[string]string{} // by command, because many commands have the same group
	help := func(path []string) (text string, err error) {
		name := strings.Join(path, " ")
		if texts[name] == "" {
			texts[name], err = helpText(ctx, binary, path)
		}
		return texts[name], err
	}
	for _, line := range released {
		name, ok := strings.CutPrefix(line, "command conclave ")
		if !ok || s.contains(line) {
			continue
		}
		path := strings.Fields(name)
		own, err1 := help(path)
		group, err2 := help(path[:len(path)-1])
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		if own != group {
			found = append(found, readHelp(own).lines(path)...)
		}
	}
	s.Lines = Sorted(append(s.Lines, found...))
	return nil
}

// aliasesOf returns the other names of the command at path. It returns none if path already ends with an alias.
func (h help) aliasesOf(path []string) []string {
	if len(path) == 0 || len(h.names) == 0 || h.names[0] != path[len(path)-1] {
		return nil
	}
	return h.names[1:]
}

func (h help) lines(path []string) []string {
	name := strings.Join(append([]string{"conclave"}, path...), " ")
	lines := []string{"command " + name}
	for _, f := range h.flags {
		lines = append(lines, "flag "+name+" "+f)
	}
	if len(path) == 0 {
		for _, code := range exitCode.FindAllStringSubmatch(h.exitCodes, -1) {
			lines = append(lines, "exit "+code[1]+" "+strings.Join(strings.Fields(code[2]), " "))
		}
	}
	return lines
}

type help struct {
	flags     []string
	commands  []string
	names     []string // the command's name and its aliases; nil if it has no alias
	exitCodes string
}

func readHelp(text string) (h help) {
	section := ""
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if line != "" && line[0] != ' ' {
			if strings.HasSuffix(line, ":") {
				section = line
			}
			if strings.HasSuffix(strings.ToLower(line), " commands:") { // the root lists its commands under several titles
				section = "Available Commands:"
			}
			if strings.HasPrefix(line, "Exit codes:") {
				section = "Exit codes:"
			}
			if section == "Exit codes:" {
				h.exitCodes += " " + strings.Split(line, "(")[0]
			}
			continue
		}
		switch section {
		case "Flags:":
			if m := flagLine.FindStringSubmatch(line); m != nil {
				h.flags = append(h.flags, flagSignature(m, line))
			}
		case "Available Commands:":
			if m := commandLine.FindStringSubmatch(line); m != nil {
				h.commands = append(h.commands, m[1])
			}
		case "Aliases:":
			h.names = append(h.names, strings.Fields(strings.ReplaceAll(line, ",", " "))...)
		case "Exit codes:":
			section = ""
		}
	}
	return h
}

// flagSignature returns a flag's syntax and default.
func flagSignature(m []string, line string) string {
	promise := "--" + m[2]
	if m[1] != "" {
		promise += " -" + m[1]
	}
	if m[4] != "" && m[3] == "" {
		promise += " VALUE"
	}
	if d := defaultText.FindStringSubmatch(line); d != nil {
		promise += " default " + strings.Replace(d[1], "/"+runtime.GOARCH, "/ARCH", 1)
	}
	return promise
}
