package value

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/pflag"
)

// Flags makes the flags of the types Duration, Bool and StringSlice, and whole numbers, accept the grammar of this
// package. They keep their variables and getters. A StringArray stays as it is: use it for
// values that can contain blanks or commas.
func Flags(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "duration":
			f.Value = durationFlag{f.Value}
		case "bool":
			f.Value = boolFlag{f.Value}
		case "int", "int64", "uint16", "uint64":
			f.Value = numberFlag{f.Value}
		case "stringSlice":
			f.Value = &listFlag{Value: f.Value, SliceValue: f.Value.(pflag.SliceValue)}
		default:
			return
		}
		if f.DefValue == "0s" || f.DefValue == "[]" {
			f.DefValue = "" // the help hides these defaults only for pflag's own types
		}
	})
}

type durationFlag struct{ pflag.Value }

func (f durationFlag) Set(s string) error {
	d, err := Duration(s)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

// numberFlag ignores leading zeros, with which pflag would read an octal number.
type numberFlag struct{ pflag.Value }

func (f numberFlag) Set(s string) error {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		s = strconv.FormatInt(n, 10)
	}
	return f.Value.Set(s)
}

type boolFlag struct{ pflag.Value }

func (f boolFlag) Set(s string) error {
	b, err := Bool(s)
	if err != nil {
		return err
	}
	return f.Value.Set(strconv.FormatBool(b))
}

func (boolFlag) IsBoolFlag() bool { return true }

// listFlag can be repeated. Its first use replaces the default.
type listFlag struct {
	pflag.Value
	pflag.SliceValue
	given []string
}

func (f *listFlag) Set(s string) error {
	f.given = append(f.given, List(s)...)
	return f.Replace(f.given)
}

// WarnOfRepeats makes each flag that is no list write a warning if it is given again with another value. The last value
// counts, because scripts override their own defaults in this way. Call it after Flags.
func WarnOfRepeats(flags *pflag.FlagSet, w io.Writer) {
	flags.VisitAll(func(f *pflag.Flag) {
		if _, isList := f.Value.(pflag.SliceValue); !isList {
			f.Value = &singleFlag{Value: f.Value, name: f.Name, warnings: w}
		}
	})
}

type singleFlag struct {
	pflag.Value
	name     string
	warnings io.Writer
	isGiven  bool
	given    string
}

func (f *singleFlag) Set(s string) error {
	before := f.String()
	if err := f.Value.Set(s); err != nil {
		return err
	}
	if f.isGiven && f.String() != before {
		fmt.Fprintf(f.warnings, "warning: --%s takes one value, so %q replaces %q\n", f.name, s, f.given)
	}
	f.isGiven, f.given = true, s
	return nil
}
