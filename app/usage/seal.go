package usage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"time"

	"jetway/internal/files"
)

// A seal says what a file of records had when it was written, so that no bill is too low because the file was cut,
// edited or moved. It covers the values: their order and the form of the text do not matter.
type seal struct {
	records int
	sum     uint32
	owners  uint32 // the same for IDs, plans and meter.Amounts
	lost    int    // lines of the journal that were damaged
}

const sealFormat = "jetway usage-seal 1\nrecords %d\nsum %x\nlost %d\n"

// sealOwners is a last line, which a seal can lack.
const sealOwners = "owners %x\n"

func (s *seal) add(r *Record) {
	p, l := r.line()
	s.records++
	s.sum += crc32.ChecksumIEEE(appendJournalLine(nil, p, &l.Counts))
	for _, a := range l.more {
		s.owners += crc32.ChecksumIEEE(fmt.Appendln(nil, p.tenant, p.service, p.id, p.since, a.Name, a.N))
	}
	if r.Identity != (Identity{}) {
		s.owners += crc32.ChecksumIEEE(fmt.Appendln(nil, p.tenant, p.service, p.id, p.since, l.plan))
	}
}

func (s *seal) text() string {
	return fmt.Sprintf(sealFormat+sealOwners, s.records, s.sum, s.lost, s.owners)
}

func (f *folder) writeSeal(stem string, s seal) error {
	return files.ReplaceText(f.pathOf(stem, sealSuffix), 0o640, time.Time{}, s.text())
}

// checkSeal says what is wrong with a file in which found was read; empty: nothing. Records that were copied without
// their seal count as they are.
func (f *folder) checkSeal(stem string, found seal) string {
	var s seal
	path := f.pathOf(stem, recordsSuffix)
	text, err := files.ReadMax(f.pathOf(stem, sealSuffix), 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	} else if err == nil && bytes.Contains(text, []byte("owners")) {
		_, err = fmt.Sscanf(string(text), sealFormat+sealOwners, &s.records, &s.sum, &s.lost, &s.owners)
	} else if err == nil {
		_, err = fmt.Sscanf(string(text), sealFormat, &s.records, &s.sum, &s.lost)
	}
	switch {
	case err != nil:
		return fmt.Sprintf("cannot check %s, because %s is damaged: %v", path, f.pathOf(stem, sealSuffix), err)
	case !exists(path):
		return path + " is missing"
	case found.records != s.records:
		return fmt.Sprintf("%s has %d records, but was written with %d", path, found.records, s.records)
	case found.sum != s.sum || found.owners != s.owners:
		return "records of " + path + " were changed"
	case s.lost > 0:
		return fmt.Sprintf("%s lacks %d damaged lines of its journal, or is a copy of an incomplete file", path, s.lost)
	}
	return ""
}
