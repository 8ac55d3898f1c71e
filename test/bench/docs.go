//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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

// writeDocs writes the table into the page. If the README above its folder has a place for figures, that gets the headline.
func (f *flags) writeDocs(r *report) error {
	if r.Web == nil || len(r.Web.Rows) == 0 {
		return errors.New("-docs needs a load of scenario " + webLetter)
	}
	var all, headline strings.Builder
	r.Web.write(&all)
	fmt.Fprintf(&all, "\nMachine: %s, Linux %s. Built with %s.\n", r.Machine, r.Kernel, runtime.Version())
	if err := rewrite(f.docs, all.String()); err != nil {
		return err
	}
	readme := filepath.Join(filepath.Dir(f.docs), "..", "README.md")
	if text, _ := os.ReadFile(readme); !strings.Contains(string(text), figuresBegin) {
		return nil
	}
	r.Web.headline().write(&headline)
	return rewrite(readme, headline.String())
}

func rewrite(path, figures string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("cannot write the figures: %w", err)
	}
	text, err := insert(string(page), figures)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
