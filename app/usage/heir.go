package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/internal/files"
	"jetway/internal/replica"
	"jetway/internal/store"
)

// A load balancer that leaves gives a copy of its folder to its heir, which then answers for it. If it returns, it answers
// for itself again.

const (
	// leftFolder has a folder for each such load balancer, named after its node.
	leftFolder = "left"
	// askInherit has the sizes of all files by NODE/NAME, and gets the names of those that differ. askInheritFile has one of them.
	askInherit     = "inherit usage/1"
	askInheritFile = "inherit a file of usage/1"
)

// HandOver gives all usage to a peer, or to store.DatabaseHeir. Call it after Run has ended.
func (k *Keeper) HandOver(ctx context.Context, heir string) error {
	if k.StateDir == "" {
		return nil
	}
	if err := k.flush(nil); err != nil {
		return err
	}
	if err := k.closeForHeir(); err != nil {
		return err
	}
	if u := k.uploads.Load(); heir == store.DatabaseHeir && u != nil {
		_, err := k.upload(ctx, u, true)
		return err
	}
	paths, sizes := map[string]string{}, map[string]int64{}
	for _, node := range append(k.inherited(), k.Node) {
		dir := k.folderOf(node)
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		sizes[node+"/"] = 0
		for _, e := range entries {
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() && !strings.HasPrefix(e.Name(), ".") {
				paths[node+"/"+e.Name()], sizes[node+"/"+e.Name()] = filepath.Join(dir, e.Name()), info.Size()
			}
		}
	}
	to := store.Contact{Way: heir}
	question, _ := json.Marshal(sizes) // never fails
	answer, err := k.Peers.Call(ctx, to, askInherit, question)
	var wanted []string
	if err == nil {
		err = json.Unmarshal(answer, &wanted)
	}
	for i := 0; i < len(wanted) && err == nil; i++ {
		var content []byte
		var info fs.FileInfo
		if content, err = os.ReadFile(paths[wanted[i]]); err == nil {
			info, err = os.Stat(paths[wanted[i]])
		}
		if err == nil {
			var e replica.Encoder
			e.Text(wanted[i])
			e.Uint(uint64(info.ModTime().Unix())) // one file has its data there
			_, err = k.Peers.Call(ctx, to, askInheritFile, append(e.Bytes, content...))
		}
	}
	return err
}

func (k *Keeper) folderOf(node string) string {
	if node == k.Node {
		return k.folder.path
	}
	return filepath.Join(k.folder.path, leftFolder, node)
}

// inheritedPath returns the file for NODE/NAME, or the folder for NODE/.
func (k *Keeper) inheritedPath(name string) (string, error) {
	node, file, _ := strings.Cut(name, "/")
	switch {
	case k.StateDir == "":
		return "", errors.New("it has no state_dir")
	case !filepath.IsLocal(name) || node == "." || node == k.Node || strings.Contains(file, "/") || file == "..":
		return "", errors.New("it does not take this file")
	}
	return filepath.Join(k.folderOf(node), file), nil
}

func (k *Keeper) createInherited(path string) error {
	return errors.Join(files.CreateFolder(k.folder.path), files.CreateFolder(filepath.Dir(path)), files.CreateFolder(path))
}

func (k *Keeper) answerInherit(_ context.Context, question []byte) ([]byte, error) {
	var sizes map[string]int64
	if err := json.Unmarshal(question, &sizes); err != nil {
		return nil, err
	}
	wanted := []string{}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if strings.HasPrefix(name, k.Node+"/") { // we have left to it before, and have returned
			continue
		}
		at, err := k.inheritedPath(name)
		if err != nil {
			return nil, err
		}
		if !strings.HasSuffix(name, "/") {
			if info, err := os.Stat(at); err != nil || info.Size() != sizes[name] || info.Size() == 0 {
				wanted = append(wanted, name)
			}
			continue
		}
		if err := cmp.Or(k.keepBefore(k.Store.Restores(), strings.TrimSuffix(name, "/")), k.createInherited(at)); err != nil {
			return nil, err
		}
		entries, _ := os.ReadDir(at) // it has just been made sure of
		for _, e := range entries {
			if _, stays := sizes[path.Join(name, e.Name())]; !stays {
				if err := os.Remove(filepath.Join(at, e.Name())); err != nil {
					return nil, err
				}
			}
		}
	}
	return json.Marshal(wanted)
}

// keepBefore puts the copy of a folder aside, if its load balancer has since continued with a backup that is older.
func (k *Keeper) keepBefore(restores []store.Restore, node string) error {
	info, err := os.Stat(k.folderOf(node))
	if err != nil { // there is no copy
		return nil
	}
	for _, r := range restores {
		aside := k.folderOf(node) + ".before-" + r.At.UTC().Format("20060102T150405Z")
		if r.Node == node && info.ModTime().After(r.Since) && info.ModTime().Before(r.At) && !exists(aside) {
			return os.Rename(k.folderOf(node), aside)
		}
	}
	return nil
}

// restoredIn returns notes on the load balancers that may have lost usage of the time of a query with their folder.
func (k *Keeper) restoredIn(q *Query) (notes []string) {
	for _, r := range k.Store.Restores() {
		if r.At.After(q.From) && (q.To.IsZero() || r.Since.Before(q.To)) {
			notes = append(notes, fmt.Sprintf("%s started at %s with a copy of its folder, or after its machine had failed; if that was a backup, this lacks what it had counted since",
				nameOf(r.Node), r.At.UTC().Format(time.RFC3339)))
		}
	}
	slices.Sort(notes)
	return notes
}

func (k *Keeper) answerInheritFile(_ context.Context, question []byte) ([]byte, error) {
	d := replica.Decoder{Bytes: question}
	at, err := k.inheritedPath(string(d.Text()))
	if modified := time.Unix(int64(d.Uint()), 0); err == nil {
		err = files.ReplaceText(at, 0o640, modified, string(d.Bytes))
	}
	return nil, err
}

// heirOf returns the load balancer that answers for one that has left, which can have left in turn; empty: nobody.
func (k *Keeper) heirOf(b store.Balancer) string {
	if b.End == 0 || b.Heir == "" {
		return ""
	}
	for seen := map[string]bool{}; b.End != 0 && b.Heir != "" && !seen[b.Node]; b, _ = k.Store.Balancer(b.Heir) {
		seen[b.Node] = true
	}
	return b.Node
}

// inherited returns the nodes for which this load balancer answers.
func (k *Keeper) inherited() (nodes []string) {
	entries, _ := os.ReadDir(filepath.Join(k.folder.path, leftFolder)) // there are none unless one has left
	for _, e := range entries {
		if b, _ := k.Store.Balancer(e.Name()); k.heirOf(b) == k.Node {
			nodes = append(nodes, e.Name())
		}
	}
	return nodes
}

// tidyInherited removes the copies that have only usage from before a time.
func (k *Keeper) tidyInherited(before time.Time) {
	entries, _ := os.ReadDir(filepath.Join(k.folder.path, leftFolder)) // likewise
	for _, e := range entries {
		if b, isKnown := k.Store.Balancer(e.Name()); isKnown && b.End != 0 && b.EndedAt < before.UnixMilli() && b.Node != k.Node {
			os.RemoveAll(k.folderOf(b.Node)) // if this fails, it only stays
		}
	}
}
