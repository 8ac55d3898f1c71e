package promised

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// shownFile has, by command, what release 0.4.0 or a later one has printed for a sample.
const shownFile = "shown.json"

// TestSamples starts Jetway with the sample of each release, twice. The commands must show all that the last release has shown,
// and the old files must stay as they are. With JETWAY_RECORD, it writes shownFile where that is missing.
func TestSamples(t *testing.T) {
	harness.Thorough(t)
	folders, _ := filepath.Glob("testdata/*")
	for _, folder := range folders {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			if t.Parallel(); !enterNamespace(t) {
				return
			}
			s := openSample(t, folder)
			if s.read(shownFile) == "" && os.Getenv("JETWAY_RECORD") != "" {
				s.record(filepath.Join(folder, shownFile))
				return
			}
			before := s.oldFiles()
			for range 2 {
				s.compare()
			}
			if changed := missing(before, s.oldFiles()); len(changed) > 0 {
				t.Errorf("old files have changed: %.100q", changed)
			}
			if strings.Contains(s.read("loadbalancer.conf"), "\nstore: ") { // as a new pod has it
				os.RemoveAll(filepath.Join(s.dir, "state"))
				s.compare()
			}
		})
	}
}

// openedSample is the copy of a sample, with all that it needs around it.
type openedSample struct {
	*folder
	recordedAt time.Time
}

func openSample(t *testing.T, folder string) *openedSample {
	sample := copySample(t, folder)
	s := &openedSample{newFolder(t, sample.Dir), sample.Time}
	for _, name := range []string{"store/original", "usage/original", "processes.json"} { // they name files and processes of another machine
		os.Remove(filepath.Join(s.dir, "state", name))
	}
	steps := strings.NewReplacer("{embedded: {}}", "{file: tenants.csv}", "calm:", "scale_down_delay:", // for 0.1.0
		"autoscale: {", "autoscale: {dry_run: true, ")
	s.write("loadbalancer.conf", steps.Replace(s.read("loadbalancer.conf")))
	if s.read("state/tenants.db") != "" {
		s.run("tenants import state/tenants.db")
	}
	if dump := s.read("database.sql"); dump != "" {
		db := harness.StartPostgres(t)
		db.Restore(t, dump)
		s.database = db.DSN()
	}
	s.serveDirectory()
	return s
}

// show runs Jetway, and returns the output of each command.
func (s *openedSample) show() map[string]json.RawMessage {
	shown, month := map[string]json.RawMessage{}, s.recordedAt.Format("2006-01")
	add := func(command string) {
		output := s.run(command + " -o json")
		if command == "tenants list" { // it prints a line for each
			output = `{"tenants": [` + strings.ReplaceAll(strings.TrimSpace(output), "\n", ",") + "]}"
		}
		shown[command] = json.RawMessage(output)
	}
	bill := "usage --partial --from " + month + " --to " + month
	if _, err := os.Stat(filepath.Join(s.dir, "state/usage")); err == nil && s.process == nil {
		add(bill + " --folder state/usage")
	}
	s.start()
	defer s.process.Stop()
	for _, name := range []string{"acme", "acme2", "gone", "bolt", "twice"} { // a cache lists only those that it was asked for
		s.try("tenants refresh " + name)
	}
	for _, command := range []string{"tenants list", "tenants orders", "orders", "tokens list", "certificates"} {
		add(command)
	}
	if strings.Contains(s.read("api-keys.csv"), "\n") || strings.Contains(s.read("loadbalancer.conf"), "{store: true}") {
		add("tenants key list")
	}
	if time.Since(s.recordedAt) < usageAgeMax {
		add(bill)
	}
	return shown
}

// usageAgeMax is less than the time for which a running Jetway keeps usage.
const usageAgeMax = 360 * 24 * time.Hour

func (s *openedSample) record(path string) {
	text, err := json.MarshalIndent(s.show(), "", " ")
	if err == nil {
		err = os.WriteFile(path, []byte(strings.ReplaceAll(string(text), s.dir, "/etc/jetway")+"\n"), 0o644)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *openedSample) compare() {
	recorded, err := JSON[map[string]json.RawMessage]([]byte(s.read(shownFile)))
	if err != nil {
		s.t.Fatal(err)
	}
	for command, output := range s.show() {
		want, got := lastingValues(s.t, recorded[command]), lastingValues(s.t, output)
		if lost := missing(want, got); len(lost) > 0 || countRows(want) != countRows(got) {
			s.t.Errorf("jetway %s lacks %q, and has %q", command, lost, missing(got, want))
		}
	}
}

// lastingValues returns the values of an output, without those that depend on the day of the test or on the times of files.
func lastingValues(t *testing.T, output []byte) []string {
	top, err := JSON[map[string]any](output)
	if err != nil {
		t.Fatal(err)
	}
	delete(top, "warnings")
	delete(top, "load_balancers") // a new folder is one more
	for name, list := range top {
		if rows, isList := list.([]any); isList {
			top[name] = slices.DeleteFunc(rows, func(row any) bool {
				fields, _ := row.(map[string]any)
				return dropPassing(name, fields)
			})
		}
	}
	lasting, _ := json.Marshal(top) // it was JSON
	return values(t, lasting)
}

// dropPassing removes the fields of a row that can change without an order, and reports whether the whole row can.
func dropPassing(list string, row map[string]any) bool {
	delete(row, "etag")
	switch kind := row["kind"]; {
	case list == "certificates":
		delete(row, "state")
		end, _ := row["not_after"].(string)
		return end < time.Now().UTC().Format(time.RFC3339)
	case kind == "drain", kind == "weight", kind == "size":
		delete(row, "since")
	}
	return row["kind"] == "block" || row["kind"] == "trace" // app/daemon checks these at the time of the sample
}

// countRows returns the number of objects in the lists of an output.
func countRows(values []string) int {
	rows, row := map[string]bool{}, regexp.MustCompile(`^\.\w+\.\d+`)
	for _, v := range values {
		rows[row.FindString(v)] = true
	}
	return len(rows)
}

// oldFiles returns name and content of the files that only earlier releases write.
func (s *openedSample) oldFiles() (list []string) {
	for _, pattern := range []string{"orders.json", "moves.json", "releases.json", "maintenance.json", "overrides.json",
		"revoked-keys.json", "certificates/*", "usage/peers/*", "tenants.db"} {
		names, _ := fs.Glob(os.DirFS(s.dir), "state/"+pattern)
		for _, name := range names {
			list = append(list, name+" "+s.read(name))
		}
	}
	return list
}
