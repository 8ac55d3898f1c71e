package tenant

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
)

// Key is an API key, as the keys file has it.
type Key struct {
	Tenant        string
	Hash          KeyHash
	Name, Created string // only for people
}

// EmptyKeysFile is a keys file without keys.
const EmptyKeysFile = "tenant,sha256,name,created\n"

func keysSchema() sheet.Schema {
	return sheet.Schema{Row: "key", Unnamed: 4,
		Columns: []sheet.Column{{Name: "tenant", Required: true}, {Name: "sha256", Required: true}, {Name: "name", IsText: true}, {Name: "created"}},
		Check: func(values []string) error {
			_, err := parseKey(values)
			return err
		}}
}

// parseKey parses a row. Its error quotes no cell, because someone can have put a key there.
func parseKey(values []string) (k Key, err error) {
	k = Key{Name: values[2], Created: values[3]}
	ok := false
	if k.Tenant, ok = CleanName(values[0]); !ok {
		return k, problem.New("the column tenant has no name of a tenant", "letters, digits, dots, hyphens and underscores")
	}
	if k.Hash, ok = ParseKeyHash(values[1]); !ok {
		return k, problem.New("the column sha256 has no hash", "the 64 hexadecimal digits of the key's SHA-256, never the key itself")
	}
	if k.Hash == sha256.Sum256(nil) {
		return k, problem.New("this is the hash of an empty key", "the hash of a key")
	}
	return k, nil
}

// aliasList finds hashes by open addressing. It has no pointers for the garbage collector.
type aliasList struct {
	seed    maphash.Seed
	entries []aliasEntry // at most four fifths are used
	count   int
	names   string // all tenants, one after the other
}

type aliasEntry struct {
	hash       KeyHash
	at, length uint32 // of its tenant in names; length 0: it is free
}

// find returns the entry of a hash, or the free entry where it belongs.
func (l *aliasList) find(hash KeyHash) *aliasEntry {
	i, _ := bits.Mul64(maphash.Bytes(l.seed, hash[:]), uint64(len(l.entries)))
	for l.entries[i].length > 0 && l.entries[i].hash != hash {
		i = (i + 1) % uint64(len(l.entries))
	}
	return &l.entries[i]
}

// FindKept returns an entry that this file and an earlier one both have, and for which match is true; "": none.
func (a *Aliases) FindKept(earlier *Aliases, match func(tenant string, hash KeyHash) bool) (string, KeyHash) {
	if a.Len() == 0 || earlier.Len() == 0 {
		return "", KeyHash{}
	}
	for _, e := range a.list.entries {
		if name := a.list.names[e.at:][:e.length]; name != "" && match(name, e.hash) {
			if before, _ := earlier.inFile(e.hash); before == name {
				return name, e.hash
			}
		}
	}
	return "", KeyHash{}
}

// aliasBuilder builds the Aliases of a file.
type aliasBuilder struct {
	aliasList
	text   strings.Builder
	nameAt map[string]uint32
}

// newAliasBuilder expects about n entries.
func newAliasBuilder(n int) *aliasBuilder {
	b := &aliasBuilder{aliasList: aliasList{seed: maphash.MakeSeed()}, nameAt: map[string]uint32{}}
	b.makeRoom(n)
	return b
}

func (b *aliasBuilder) makeRoom(n int) {
	old := b.entries
	b.entries = make([]aliasEntry, n*5/4+8)
	for _, e := range old {
		if e.length > 0 {
			*b.find(e.hash) = e
		}
	}
}

// add returns false if the list has the hash already.
func (b *aliasBuilder) add(hash KeyHash, tenant string) bool {
	if 5*(b.count+1) > 4*len(b.entries) {
		b.makeRoom(b.count * 3 / 2)
	}
	e := b.find(hash)
	if e.length > 0 {
		return false
	}
	if _, ok := b.nameAt[tenant]; !ok {
		b.nameAt[tenant] = uint32(b.text.Len())
		b.text.WriteString(tenant)
	}
	*e, b.count = aliasEntry{hash, b.nameAt[tenant], uint32(len(tenant))}, b.count+1
	return true
}

func (b *aliasBuilder) result() *Aliases {
	list := b.aliasList
	list.names = strings.Clone(b.text.String())
	return &Aliases{list: &list}
}

// ReadKeys reads a table with the columns tenant, sha256, name and created. The error is a *sheet.LineError.
func ReadKeys(content string) (*Aliases, error) {
	l, r := newAliasBuilder(min(strings.Count(content, "\n"), len(content)/64)), sheet.NewReader(content, keysSchema())
	for r.Next() {
		if r.IsComment() {
			continue
		}
		if k, err := parseKey(r.Values); err != nil {
			r.Fail(err)
		} else if !l.add(k.Hash, k.Tenant) {
			r.Fail(problem.New("the key is listed twice", "each key once"))
		}
	}
	return l.result(), r.Err()
}

// KeysWarnings says what ReadKeys probably takes in another way than it was meant. It quotes no cell, see parseKey.
func KeysWarnings(content string) (list []*sheet.LineError) {
	for _, name := range []string{"active", "is_active", "enabled", "disabled", "revoked", "revoked_at", "deleted_at", "expires", "expires_at"} {
		s := keysSchema()
		s.Columns = append(s.Columns, sheet.Column{Name: name})
		if r := sheet.NewReader(content, s); r.Err() == nil && r.Has(len(s.Columns)-1) {
			list = append(list, &sheet.LineError{Line: r.HeaderLine(), Err: problem.New("the column "+name+" is ignored, so each listed key works", "only the rows of valid keys, without this column")})
		}
	}
	if !strings.Contains(content, "#") && !strings.Contains(content, "NULL") {
		return list
	}
	r, hasNull := sheet.NewReader(content, keysSchema()), false
	for seen := len(r.Warnings); r.Next(); seen = len(r.Warnings) {
		if r.IsComment() && len(r.Warnings) > seen {
			list = append(list, &sheet.LineError{Line: r.Line(), Err: problem.New("the row is ignored, because it begins with #", "another first cell, if this is a key")})
		} else if !r.IsComment() && r.Values[0] == "NULL" && !hasNull {
			hasNull = true
			list = append(list, &sheet.LineError{Line: r.Line(), Err: problem.New(`NULL in column tenant counts as the name "null"`, "only keys that have a tenant")})
		}
	}
	return list
}

// ReadIssuerIDs reads a column of a tenants file. A cell can have several IDs, with spaces between them. The error is a
// *sheet.LineError. others is as for ReadCSV.
func ReadIssuerIDs(content, column string, others *Columns) (*Aliases, error) {
	return readIssuerIDs(content, issuerIDsSchema(column, others), func(_, _ string) {})
}

// IssuerIDsByTenant is like ReadIssuerIDs. It returns nil if the file has no such column.
func IssuerIDsByTenant(content, column string, others *Columns) (map[string][]string, error) {
	schema := issuerIDsSchema(column, others)
	if others != nil && others.Import.names(column) || sheet.NewReader(content, schema).Err() != nil {
		return nil, nil
	}
	all := map[string][]string{}
	_, err := readIssuerIDs(content, schema, func(tenant, id string) { all[tenant] = append(all[tenant], id) })
	return all, err
}

// issuerIDsSchema also has the columns that it does not read, because the first one decides which rows are comments.
func issuerIDsSchema(column string, others *Columns) sheet.Schema {
	columns := slices.Insert(csvColumns(cmp.Or(others, &Columns{})), 1, sheet.Column{Name: column, Required: true})
	return sheet.Schema{Row: "tenant", Unnamed: 2, Columns: columns,
		Check: func([]string) error {
			return problem.New("the file has no column "+text.Quote(column), "a header with this column")
		}}
}

func readIssuerIDs(content string, schema sheet.Schema, found func(tenant, id string)) (*Aliases, error) {
	l, r := newAliasBuilder(0), sheet.NewReader(content, schema)
	for r.Next() {
		for id := range strings.FieldsSeq(r.Values[1]) {
			if _, ok := CleanName(id); r.IsComment() {
				break
			} else if !ok {
				r.Fail(problem.New(text.Quote(id)+" cannot be an issuer's ID", "letters, digits, dots, hyphens and underscores"))
			} else if !l.add(sha256.Sum256([]byte(id)), strings.ToLower(r.Values[0])) {
				r.Fail(problem.New("the issuer's ID "+text.Quote(id)+" is listed twice", "each ID once"))
			}
			found(strings.ToLower(r.Values[0]), id)
		}
	}
	return l.result(), r.Err()
}

// SetIssuerIDs replaces the cells of this column, by tenant. Call it after the last Put.
func (f *CSVFile) SetIssuerIDs(column string, ids map[string][]string) {
	old, _ := IssuerIDsByTenant(f.sheet.String(), column, f.columns) // Text reports a mistake that stays
	f.issuerIDColumn, f.issuerIDs = column, map[string]string{}
	for name, list := range ids {
		if row := f.current(name); row != nil && !slices.Equal(old[name], list) {
			row.changed, f.issuerIDs[name] = true, strings.Join(list, " ")
		}
	}
}

// withIssuerIDs returns the text of f with the cells of SetIssuerIDs.
func (f *CSVFile) withIssuerIDs() (string, error) {
	if len(f.issuerIDs) == 0 {
		return f.sheet.String(), nil
	}
	e, cells := sheet.NewEditor(f.sheet.String(), issuerIDsSchema(f.issuerIDColumn, f.columns)), map[int]string{}
	for row, removed := e.Next(); row >= 0; row, removed = e.Next() {
		if cell, has := f.issuerIDs[strings.ToLower(e.Values[0])]; has && !removed {
			cells[row] = cell
		}
	}
	for row, cell := range cells {
		e.Set(row, 1, cell)
	}
	_, err := ReadIssuerIDs(e.String(), f.issuerIDColumn, f.columns)
	return e.String(), err
}

// KeysFile is the text of a keys file that is being changed. It keeps its form. A revoked key keeps its line as a comment.
type KeysFile struct {
	Keys  []Key
	rows  []int // of Keys, in sheet
	sheet *sheet.Editor
}

// ParseKeysFile parses a keys file as ReadKeys does.
func ParseKeysFile(content string) (*KeysFile, error) {
	f := &KeysFile{sheet: sheet.NewEditor(content, keysSchema())}
	for row, removed := f.sheet.Next(); row >= 0; row, removed = f.sheet.Next() {
		if k, err := parseKey(f.sheet.Values); err != nil {
			f.sheet.Fail(err)
		} else if !removed {
			f.Keys, f.rows = append(f.Keys, k), append(f.rows, row)
		}
	}
	return f, f.sheet.Err()
}

// Warnings returns its KeysWarnings.
func (f *KeysFile) Warnings() []*sheet.LineError { return KeysWarnings(f.sheet.String()) }

// Add adds a key.
func (f *KeysFile) Add(k Key) error {
	if sheet.Harmless(k.Name) != k.Name {
		return problem.New("the name "+text.Quote(k.Name)+" has a control character, or a spreadsheet would run it as a formula", "plain words")
	}
	row := f.sheet.Add()
	for column, value := range []string{k.Tenant, k.Hash.String(), k.Name, k.Created} {
		if value != "" {
			f.sheet.Set(row, column, value)
		}
	}
	f.Keys, f.rows = append(f.Keys, k), append(f.rows, row)
	return nil
}

// Remove removes a key, if the file has it.
func (f *KeysFile) Remove(hash KeyHash) {
	f.RemoveFunc(func(k Key) bool { return k.Hash == hash })
}

// RemoveFunc removes the keys for which ends is true, and returns them.
func (f *KeysFile) RemoveFunc(ends func(Key) bool) (removed []Key) {
	keys, rows := f.Keys[:0], f.rows[:0]
	for i, k := range f.Keys {
		if ends(k) {
			f.sheet.Remove(f.rows[i])
			removed = append(removed, k)
		} else {
			keys, rows = append(keys, k), append(rows, f.rows[i])
		}
	}
	f.Keys, f.rows = keys, rows
	return removed
}

// Text returns the new text of the file. It never is one that Jetway would refuse or read differently.
func (f *KeysFile) Text() (string, error) {
	content := f.sheet.String()
	got, err := ReadKeys(content)
	if err == nil && got.Len() != len(f.Keys) {
		err = errors.New("it would have other keys than it should; change it with an editor")
	}
	return content, err
}
