package usage

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"jetway/tenant/meter"
)

// A journal has only names. A second file has its lines again, with the ID and the plan. What only the journal has
// counts without them, and at the time when the journal was last written. Both processes of an upgrade use the same two
// files.

const (
	// ownersSuffix follows the name of the journal.
	ownersSuffix = ".owners"
	// ownersMark is the first line. Each further one has ID, Since, time and quoted plan, and then a line of the journal.
	ownersMark = "jetway usage-owners 1\n"
	// amountsMark begins a line that has NAME=NUMBER in place of the numbers of the journal. Only this file has them.
	amountsMark = "amounts\t"
)

func (t tally) appendOwnerLines(b []byte) []byte {
	for p, l := range t {
		if b = appendJournalLine(appendOwner(b, p, l), p, &l.Counts); len(l.more) == 0 {
			continue
		}
		b = append(appendOwner(append(b, amountsMark...), p, l), p.tenant+"\t"+p.service...)
		for _, a := range l.more {
			b = fmt.Appendf(b, "\t%s=%d", a.Name, a.N)
		}
		b = append(b, '\n')
	}
	return b
}

func appendOwner(b []byte, p payer, l *line) []byte {
	for _, n := range [...]int64{p.id, p.since, l.at} {
		b = append(strconv.AppendInt(b, n, 10), '\t')
	}
	return append(strconv.AppendQuote(b, l.plan), '\t')
}

// parseAmounts reads the end of a line with amountsMark.
func parseAmounts(text string) (p payer, list meter.Amounts, ok bool) {
	fields := strings.Split(text, "\t")
	if len(fields) < 3 || strings.Contains(text, "\x00") {
		return p, nil, false
	}
	for _, field := range fields[2:] {
		name, digits, _ := strings.Cut(field, "=")
		n, err := strconv.ParseUint(digits, 10, 63)
		if list.Add(name, n); err != nil {
			return p, nil, false
		}
	}
	return payer{tenant: fields[0], service: fields[1]}, list, true
}

func parseOwnerLine(text []byte) (p payer, l line, ok bool) {
	text, isWhole := bytes.CutSuffix(text, []byte("\n"))
	text, hasAmounts := bytes.CutPrefix(text, []byte(amountsMark))
	fields := bytes.SplitN(text, []byte("\t"), 5)
	if !isWhole || len(fields) < 5 {
		return p, l, false
	}
	if hasAmounts {
		p, l.more, ok = parseAmounts(string(fields[4]))
	} else {
		p, l.Counts, ok = parseJournalLine(fields[4])
	}
	var err error
	for i, n := range [...]*int64{&p.id, &p.since, &l.at} {
		*n, err = strconv.ParseInt(string(fields[i]), 10, 64)
		ok = ok && err == nil
	}
	l.plan, err = strconv.Unquote(string(fields[3]))
	return p, l, ok && err == nil
}

// openOwners returns the second file of a journal, as it is now; nil: there is none.
func (f *folder) openOwners(in *file) (*file, error) {
	opened, err := os.Open(f.pathOf(in.stem, in.suffix+ownersSuffix))
	if os.IsNotExist(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	info, err := opened.Stat()
	if err != nil {
		opened.Close()
		return nil, fmt.Errorf("cannot read %q: %w", opened.Name(), err)
	}
	return &file{journal: opened, size: info.Size()}, nil
}

// prepareOwners lets the second file catch up with what only its journal has, before the time of that is lost.
func (f *folder) prepareOwners(in *file) {
	path := f.pathOf(in.stem, in.suffix)
	journal, err := os.Stat(path)
	if err != nil {
		if isGone(path) {
			os.Remove(path + ownersSuffix)
		}
	} else if owners, err := os.Stat(path + ownersSuffix); err != nil || owners.ModTime().Before(journal.ModTime()) {
		f.compact(in, journal.Size())
	}
}

// writtenAt returns a time after which a journal has counted nothing, in Unix milliseconds.
func (f *folder) writtenAt(in *file) int64 {
	info, err := os.Stat(f.pathOf(in.stem, in.suffix))
	if err != nil || info.ModTime().Unix() < in.from || info.ModTime().Unix() >= in.to {
		return in.to * 1000
	}
	return info.ModTime().UnixMilli()
}

// divide calls add with the sums of a journal, for the tenants that its second file names. The journal decides how much it is.
func (f *folder) divide(sums tally, owners *file, writtenAt int64, add func(payer, *line)) (damaged int, err error) {
	if owners != nil {
		damaged, err = f.eachLine(owners, func(text []byte) bool {
			p, l, ok := parseOwnerLine(text)
			if bytes.HasPrefix(text, []byte(amountsMark)) && bytes.HasSuffix(text, []byte("\n")) {
				if ok {
					add(p, &l)
				}
				return ok
			}
			if rest := sums[payer{tenant: p.tenant, service: p.service}]; ok && rest != nil {
				for i := range l.Counts {
					l.Counts[i] = min(l.Counts[i], rest.Counts[i])
					rest.Counts[i] -= l.Counts[i]
				}
				if l.Counts != (meter.Counts{}) {
					add(p, &l)
				}
			}
			return true
		})
	}
	for p, rest := range sums {
		if rest.at = writtenAt; rest.Counts != (meter.Counts{}) {
			add(p, rest)
		}
	}
	return damaged, err
}

// removeLeftOwners removes the second files whose journal is gone.
func (f *folder) removeLeftOwners() {
	entries, _ := os.ReadDir(f.path) // then they only stay
	for _, e := range entries {
		journal, is := strings.CutSuffix(e.Name(), ownersSuffix)
		if is && isGone(f.pathOf(journal, "")) {
			os.Remove(f.pathOf(journal, ownersSuffix))
		}
	}
}

// isGone is not the opposite of exists: after any other error, the file can be there.
func isGone(path string) bool {
	_, err := os.Stat(path)
	return os.IsNotExist(err)
}
