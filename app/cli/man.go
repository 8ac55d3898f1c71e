package cli

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/internal/files"
)

// manCommand writes the man pages of all commands. It is hidden, because packages
// already have them.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man FOLDER", Short: "Write the man pages", Hidden: true,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return writeManPages(c.Root(), args[0]) },
	}
}

func writeManPages(c *cobra.Command, dir string) error {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	for _, child := range c.Commands() {
		if err := writeManPages(child, dir); err != nil {
			return err
		}
	}
	name := strings.ReplaceAll(c.CommandPath(), " ", "-")
	return files.ReplaceText(filepath.Join(dir, name+".1"), 0o644, time.Time{}, manPage(name, c))
}

// manPage returns the help of a command in the format of man(7).
func manPage(name string, c *cobra.Command) string {
	b := admin.ThisBuild()
	date, _, _ := strings.Cut(b.CommitTime, "T")
	return fmt.Sprintf(".TH %q 1 %q \"Jetway %s\" \"Jetway\"\n.nh\n.ad l\n.SH Name\n%s \\- %s\n.SH Description\n%s%s",
		strings.ToUpper(name), date, b.Version, name, c.Short, manText(c.Long, false), manText(c.UsageString(), true))
}

// manText lets man fill paragraphs and the texts of flags and commands to the width of the terminal. Other indented lines stay as they are.
func manText(help string, hasHeadings bool) string {
	heading, entry := regexp.MustCompile(`^[A-Z][A-Za-z ]+:$`), regexp.MustCompile(`^ +((?:-\w, )?--\S+(?: \S+){0,2}|[a-z-]+) {2,}(\S.*)`)
	// A hyphen without a backslash is printed as a longer character, and a dot at the
	// start of a line begins a request.
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace
	var page strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(help), "\n") {
		switch parts := entry.FindStringSubmatch(line); {
		case line == "":
			page.WriteString(".PP\n")
		case hasHeadings && heading.MatchString(line):
			fmt.Fprintf(&page, ".SH %q\n", strings.TrimSuffix(line, ":"))
		case parts != nil:
			fmt.Fprintf(&page, ".TP\n\\&%s\n\\&%s\n", escape(parts[1]), escape(parts[2]))
		case line[0] == ' ':
			fmt.Fprintf(&page, ".nf\n\\&%s\n.fi\n", escape(line))
		default:
			fmt.Fprintf(&page, "\\&%s\n", escape(line))
		}
	}
	return page.String()
}
