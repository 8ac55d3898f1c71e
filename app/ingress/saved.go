package ingress

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"jetway/internal/files"
)

const (
	savedFile    = "routes.json"
	savedSizeMax = 512 << 20
	savedPodsTTL = 24 * time.Hour // after this time the addresses can belong to other pods
)

// saved is the objects in use, for a start without the API server. It has the keys of certificates.
type saved struct {
	Version int       `json:"version"`
	At      time.Time `json:"at"` // when they were last known to be right; rounded, so that the file rarely changes
	Objects *objects  `json:"objects"`
}

// inUse returns the objects without those that no route names.
func (t *translation) inUse() *objects {
	o := *t.objects
	o.Losses = t.losses
	wanted := make(map[lookup]bool, len(t.wanted))
	for _, name := range t.wanted {
		wanted[name] = true
	}
	o.Namespaces, o.Services = only(wanted, "Namespace", o.Namespaces), only(wanted, "Service", o.Services)
	o.Secrets, o.ConfigMaps, o.Slices = only(wanted, "Secret", o.Secrets), only(wanted, "ConfigMap", o.ConfigMaps), maps.Clone(o.Slices)
	o.NginxSettings, o.Nodes = only(wanted, "Settings", o.NginxSettings), only(wanted, "Node", o.Nodes)
	maps.DeleteFunc(o.Slices, func(_ string, s *endpointSlice) bool { return !wanted[lookup{"Service", s.service()}] })
	return &o
}

func only[T object](wanted map[lookup]bool, kind string, all map[string]T) map[string]T {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(key string, _ T) bool { return !wanted[lookup{kind, key}] })
	return all
}

// save writes one object after the other, because the whole text would be a peak of memory.
func save(dir string, o *objects, at time.Time) error {
	return files.Replace(filepath.Join(dir, savedFile), 0o600, time.Time{}, func(f *os.File) error {
		w := bufio.NewWriter(f) // it keeps its first error
		encoder, beforeKind := json.NewEncoder(w), ""
		fmt.Fprintf(w, `{"version":1,"at":%s,"objects":{`, jsonOf(at)())
		for kind, all := range reflect.ValueOf(o).Elem().Fields() {
			fmt.Fprintf(w, `%s"%s":{`, beforeKind, kind.Name)
			before := ""
			for key, one := range all.Seq2() {
				fmt.Fprintf(w, "%s%s:", before, jsonOf(key.String())())
				if err := encoder.Encode(one.Interface()); err != nil {
					return err
				}
				before = ","
			}
			w.WriteString("}")
			beforeKind = ","
		}
		w.WriteString("}}")
		return w.Flush()
	})
}

// restore returns the saved objects; nil: there are none.
func restore(dir string, now time.Time) (*objects, error) {
	path := filepath.Join(dir, savedFile)
	var s saved
	text, err := files.ReadMax(path, savedSizeMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err == nil && s.Objects == nil {
		err = errors.New("it has no objects")
	}
	if err != nil {
		files.KeepDamaged(path)
		return nil, err
	}
	if now.Sub(s.At) > savedPodsTTL {
		s.Objects.Slices = nil
	}
	return s.Objects, nil
}
