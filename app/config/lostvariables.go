package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"jetway/internal/files"
)

// LostVariables returns the variables that have a value in c, and none in next, which uses them.
func (c *Config) LostVariables(next *Config) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(next.environment.inText)), func(name string) bool {
		return !c.environment.inText[name] || !c.environment.hasValue(name) || next.environment.hasValue(name)
	})
}

// CheckVariables returns an error if next uses a variable that c has from the file "environment", which is still there but can
// no longer be read. Load accepts such a file, because it can be only for root.
func (c *Config) CheckVariables(next *Config) error {
	if !slices.ContainsFunc(next.environment.notOfProcess(), c.environment.has) {
		return nil
	}
	return checkVariablesFile(c.File)
}

// WarnOfNewVariables adds a warning to next for the defaults of variables that the process did not use at its start. systemd
// has passed on the file "environment" only as it was then, and it can be only for root.
func (c *Config) WarnOfNewVariables(next *Config) {
	e := &next.environment
	e.late = slices.DeleteFunc(e.notOfProcess(), func(name string) bool {
		return e.has(name) || c.environment.inText[name] && !slices.Contains(c.environment.late, name)
	})
	if len(e.late) == 0 || os.Getenv("INVOCATION_ID") == "" { // see warnOfUnreadVariables
		return
	}
	if err := checkVariablesFile(c.File); err != nil {
		next.Warnings = append(next.Warnings, Problem{File: c.File, Message: "the default counts for " + strings.Join(e.late, ", ") + " until a restart, because " + err.Error()})
	}
}

// checkVariablesFile returns an error if the file "environment" beside a configuration is there, but cannot be read.
func checkVariablesFile(path string) error {
	file := VariablesFile(path)
	if _, err := os.Lstat(file); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if _, err := readSmallFile(file); err != nil {
		return fmt.Errorf("%q %w", file, err)
	}
	return nil
}

// warnOfUnreadVariables warns of defaults that may stand in place of values. systemd has read the file for its service.
func (d *decoder) warnOfUnreadVariables() {
	names := slices.DeleteFunc(d.environment.notOfProcess(), d.environment.has)
	if len(names) == 0 || os.Getenv("INVOCATION_ID") != "" {
		return
	}
	if err := checkVariablesFile(d.file); err != nil {
		d.warn(d.root, "the default counts for "+strings.Join(names, ", ")+", because "+err.Error(), "")
	}
}

// warnOfIgnoredVariables warns of lines in the file "environment" that name a variable, but leave it at its default.
func (d *decoder) warnOfIgnoredVariables() {
	names := slices.DeleteFunc(d.environment.notOfProcess(), d.environment.has)
	if len(names) == 0 {
		return
	}
	file := VariablesFile(d.file)
	data, _ := readSmallFile(file) // see warnOfUnreadVariables
	for i, line := range strings.Split(string(data), "\n") {
		words := strings.Fields(line[:max(strings.IndexAny(line, "=:"), 0)])
		if len(words) == 0 || words[0][0] == '#' || words[0][0] == ';' {
			continue
		}
		if name := strings.TrimFunc(words[len(words)-1], func(r rune) bool { return r > unicode.MaxASCII }); slices.Contains(names, name) {
			d.warn(d.root, fmt.Sprintf("the default counts for %s, because line %d of %q does not set it", name, i+1, file), `NAME=VALUE without "export", and an end for each quote`)
		}
	}
}

// savedVariables is the file in the folder for state that names the variables from the file "environment", one on each line.
// It has no values, because they can be secrets.
const savedVariables = "last-variables"

// passedOn stands before a saved name whose value the process was started with, as systemd does it.
const passedOn = "$"

// savedVariablesIn returns the lines of savedVariables in a folder for state.
func savedVariablesIn(stateDir string) []string {
	saved, _ := files.ReadMax(filepath.Join(stateDir, savedVariables), yamlSizeMax) // without it, there is nothing to compare
	return strings.Fields(string(saved))
}

func (c *Config) saveVariables() error {
	var lines []string
	before := savedVariablesIn(c.StateDir) // a process keeps a value that the file has lost since its start
	isOnlyForRoot := os.Getenv("INVOCATION_ID") != "" && checkVariablesFile(c.File) != nil
	data, _ := readSmallFile(VariablesFile(c.File)) // without it, nothing was passed on from there
	inFile := parseVariables(string(data))
	for _, name := range slices.Sorted(maps.Keys(c.environment.inText)) {
		switch _, isOfProcess := os.LookupEnv(name); {
		case !c.environment.hasValue(name):
		case !isOfProcess:
			lines = append(lines, name)
		case isOnlyForRoot || inFile[name] != "" || slices.Contains(before, passedOn+name):
			lines = append(lines, passedOn+name)
		}
	}
	path := filepath.Join(c.StateDir, savedVariables)
	if len(lines) == 0 {
		os.Remove(path) // if it stays, a refusal names it
		return nil
	}
	return files.ReplaceText(path, 0o600, time.Time{}, strings.Join(lines, "\n")+"\n")
}

// DefaultIn returns a variable whose default may be in the path of a file; empty: there is none.
func (c *Config) DefaultIn(path string) (variable string) {
	for is, written := range c.environment.written {
		for name := range c.environment.inText {
			if filepath.Base(is.value) == filepath.Base(path) && strings.Contains(written, "${"+name+":-") && !c.environment.hasValue(name) {
				variable = max(variable, name)
			}
		}
	}
	return variable
}

// PossibleStateDirs returns the folders for state that the last process may have used. If the name of the load balancer is
// the default of a variable, that process may have had a value, and so another folder.
func (c *Config) PossibleStateDirs() []string {
	written := c.environment.written[expandedValue{"name", c.Name}]
	givesDefault := func(name string) bool {
		return strings.Contains(written, "${"+name+":-") && !c.environment.hasValue(name)
	}
	dirs := []string{c.StateDir}
	if filepath.Base(c.StateDir) != files.Name(c.Name, "") || !slices.ContainsFunc(slices.Collect(maps.Keys(c.environment.inText)), givesDefault) {
		return dirs
	}
	return append(dirs, c.stateDirsOfAllNames()...)
}

// FormerStateDirs returns the folders for state of other names, if that of c follows its name and is not there yet.
func (c *Config) FormerStateDirs() []string {
	if _, err := os.Lstat(c.StateDir); c.StateDir == "" || c.StateDir != defaultStateDir(c.environment.lookup, c.Name) || !errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return c.stateDirsOfAllNames()
}

// HasNameFromVariablesFile reports whether the name has variables, and all have the values of the file "environment".
func (c *Config) HasNameFromVariablesFile() bool {
	used := newEnvironment(nil)
	used.add("name", c.Name, c.environment.written[expandedValue{"name", c.Name}])
	data, _ := readSmallFile(VariablesFile(c.File)) // it can be missing, or only for root
	inFile := parseVariables(string(data))
	for name := range used.inText {
		if value, _ := c.environment.lookup(name); value == "" || value != inFile[name] {
			return false
		}
	}
	return len(used.inText) > 0
}

func (c *Config) stateDirsOfAllNames() (dirs []string) {
	entries, _ := os.ReadDir(filepath.Dir(c.StateDir)) // it is missing before the first start
	for _, e := range entries {
		dirs = append(dirs, filepath.Join(filepath.Dir(c.StateDir), e.Name()))
	}
	return dirs
}

// CheckSavedVariables is CheckVariables for a new process, which compares with the last one, whose folder is stateDir. If that
// has crashed, no variable may lose its value, because a crash can empty the file.
func (c *Config) CheckSavedVariables(stateDir string, hasCrashed bool) error {
	path := filepath.Join(stateDir, savedVariables)
	for _, line := range savedVariablesIn(stateDir) {
		name, wasPassedOn := strings.CutPrefix(line, passedOn)
		if !c.environment.inText[name] || c.environment.hasValue(name) {
			continue
		}
		if _, isOfProcess := os.LookupEnv(name); !wasPassedOn && !isOfProcess {
			if err := checkVariablesFile(c.File); err != nil {
				return fmt.Errorf("the default of %s would replace its value: %w", name, err)
			}
		}
		if hasCrashed {
			return fmt.Errorf("the default of %s would replace the value that it had in %q before Jetway crashed; restore that value, or else remove %q",
				name, VariablesFile(c.File), path)
		}
	}
	return nil
}
