package config

import (
	"slices"
	"strings"
)

// ParseEffective parses the output of EffectiveYAML from another process. It
// uses the variables of this process and those beside file. Secrets are masked there, so it ignores
// problems on lines with secrets and variables. It opens no other files.
func ParseEffective(file string, data []byte) (*Config, error) {
	d := newDecoder(file, variablesOf(file))
	d.isPrinted = true
	d.root, d.problems, _ = parseTreeOfAnySize(file, data, "at least the section services") // it is larger than its file
	c, _ := d.decodeConfig(file)
	lines := strings.Split(string(data), "\n")
	problems := slices.DeleteFunc(d.problems, func(p Problem) bool {
		return p.Line > 0 && p.Line <= len(lines) && (strings.Contains(lines[p.Line-1], maskedText) || strings.Contains(lines[p.Line-1], "${"))
	})
	if len(problems) > 0 {
		return nil, problems.sortAndCompact()
	}
	return c, nil
}

// Masked returns c as ParseEffective gets it from a Jetway that runs with it. Only such configurations can be compared with a running
// one. It returns c itself if nothing is hidden, or if the printed text cannot be read.
func (c *Config) Masked() *Config {
	text := c.ShortYAML()
	if !HidesValues(string(text)) {
		return c
	}
	masked, err := ParseEffective(c.File, text)
	if err != nil {
		return c
	}
	masked.filesOfFilters, masked.clientAuthorities = c.filesOfFilters, c.clientAuthorities
	return masked
}

// HidesValues reports whether a printed configuration has masks or variables in place of values.
func HidesValues(printed string) bool {
	return strings.Contains(printed, maskedText) || strings.Contains(strings.ReplaceAll(printed, "$${", ""), "${")
}
