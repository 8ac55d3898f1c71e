//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// This program replaces the text between these lines of a page.
const (
	figuresBegin = "<!-- figures: written by go run ./test/bench -docs -->"
	figuresEnd   = "<!-- end of figures -->"
)

// writable checks whether the page can take the figures, before the program
// measures for a long time.
func (f *flags) writable() error {
	b, err := os.ReadFile(f.docs)
	if err != nil {
		return fmt.Errorf("cannot read the page of -docs: %w", err)
	}
	_, err = insert(string(b), "")
	return err
}

// insert replaces the text between the two lines of a page.
func insert(page, figures string) (string, error) {
	begin, end := strings.Index(page, figuresBegin), strings.Index(page, figuresEnd)
	if begin < 0 || end < begin {
		return "", errors.New("cannot find the lines of the page between which figures stand: " + figuresBegin)
	}
	return page[:begin+len(figuresBegin)] + "\n\n" + strings.TrimSpace(figures) + "\n\n" + page[end:], nil
}

// writeDocs writes the summary of a run into the page, and its chart beside it.
func (f *flags) writeDocs(r *report) error {
	page, err := os.ReadFile(f.docs)
	if err != nil {
		return fmt.Errorf("cannot read the page of -docs: %w", err)
	}
	s := r.summary()
	if len(s.rows) == 0 {
		return errors.New("the run has no reliable figure, so the page stays as it is; run it again on an idle machine")
	}
	svg := strings.TrimSuffix(filepath.Base(f.docs), ".md") + ".svg"
	var b strings.Builder
	s.table(&b)
	fmt.Fprintf(&b, "\n![The table as bars](%s)\n\n", svg)
	fmt.Fprintf(&b, "Machine: %s, Linux %s.\nRuns: %s.\n", r.Machine, r.Kernel, r.Settings)
	var rivals []string
	for _, name := range s.proxies[1:] {
		if isRival(name) {
			rivals = append(rivals, name+" "+regexp.MustCompile(`\d+(\.\d+)+`).FindString(r.Versions[name]))
		}
	}
	fmt.Fprintf(&b, "Versions: %s.\n", strings.Join(append(rivals, "Jetway built with "+runtime.Version()), ", "))
	text, err := insert(string(page), b.String())
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(filepath.Dir(f.docs), svg), []byte(s.chart()), 0o644); err != nil {
		return fmt.Errorf("cannot write the chart: %w", err)
	}
	if err := os.WriteFile(f.docs, []byte(text), 0o644); err != nil {
		return fmt.Errorf("cannot write the figures: %w", err)
	}
	return nil
}
