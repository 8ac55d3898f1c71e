package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
)

const (
	// socketTimeout limits how long a command waits for each Jetway on this machine to
	// say which one it is.
	socketTimeout = time.Second
	// socketTries is how often it asks if the wanted one may be among those that did not
	// respond, because the machine can be busy.
	socketTries = 5
)

// localJetway is a running Jetway on this machine.
type localJetway struct {
	admin.Version
	socket string
	err    error // why this user cannot use the socket
}

// distrust says why a command does not send its requests to a socket.
type distrust struct{ error }

func (d distrust) Unwrap() error { return d.error }

// useSocket sends all requests to an admin socket. The URL stays the same, so that
// messages name the usual address.
func (cl *client) useSocket(path string) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		if err := admin.CheckSocket(path, os.Geteuid()); err != nil {
			return nil, distrust{err}
		}
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	cl.socket = path
	cl.http.Transport = &http.Transport{DialContext: dial, DialTLSContext: dial} // the socket needs no TLS
}

// useAddressOf takes the URL from a Jetway that only its socket has found.
func (cl *client) useAddressOf(j *localJetway) {
	if base, err := baseURLFromAddress(j.AdminAddress); err == nil {
		cl.baseURL = base
	}
	// Its peers must not get a token without TLS. Nothing else of the file counts, because the command has not named it.
	if config.CheckRegular(j.ConfigFile) == nil {
		if own, _ := config.LoadAdmin(j.ConfigFile); own.CertFile != "" {
			cl.baseURL = strings.Replace(cl.baseURL, "http://", "https://", 1)
		}
	}
}

// connectToSocket uses the socket that --admin names.
func (cl *client) connectToSocket(ctx context.Context, path string) error {
	cl.baseURL = "http://localhost"
	for _, j := range askLocalJetways(ctx, []string{path}, socketTimeout) {
		cl.useAddressOf(&j)
	}
	if err := cl.setUpAuth(&config.Admin{}); err != nil { // for the peers of this Jetway
		return err
	}
	cl.useSocket(path)
	return nil
}

// askLocalJetways asks the Jetway at each socket which one it is. It leaves out
// sockets on which none listens any more.
func askLocalJetways(ctx context.Context, paths []string, timeout time.Duration) (all []localJetway) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found := make([]localJetway, len(paths))
	var asking sync.WaitGroup
	for i, path := range paths {
		asking.Go(func() {
			found[i].socket = path
			cl := client{baseURL: "http://localhost"}
			cl.useSocket(path)
			defer cl.http.CloseIdleConnections()
			status, body, err := cl.request(ctx, http.MethodGet, "/version", nil)
			if err == nil && status != http.StatusOK {
				err = cl.responseError(status, body)
			}
			if err == nil {
				err = json.Unmarshal(body, &found[i].Version)
			}
			found[i].err = err
		})
	}
	asking.Wait()
	for _, j := range found {
		if !errors.Is(j.err, syscall.ECONNREFUSED) && !errors.Is(j.err, fs.ErrNotExist) {
			all = append(all, j)
		}
	}
	return all
}

// wantedJetway says which Jetway on this machine a command is for.
type wantedJetway struct {
	baseURL string // of its admin.address; empty: any
	file    string // its configuration; empty: not known
	socket  string // that its configuration names; it decides between several
	any     bool   // the only one, whatever its address is
}

// findSocket makes cl use the admin socket of the wanted Jetway, if this user may
// open it. Otherwise cl continues to use the address.
func (cl *client) findSocket(ctx context.Context, want wantedJetway, paths []string, timeout time.Duration) error {
	all := askLocalJetways(ctx, paths, timeout)
	var match, exact []localJetway
	cl.others = nil
	for _, j := range all {
		base, _ := baseURLFromAddress(j.AdminAddress)
		isFile := want.file != "" && sameFile(j.ConfigFile, want.file)
		switch {
		case j.err == nil && (want.any || isFile || want.baseURL != "" && hostOf(base) == hostOf(want.baseURL)):
			match = append(match, j)
		default:
			cl.others = append(cl.others, j)
		}
		if j.err == nil && isFile {
			exact = append(exact, j)
		}
	}
	if len(exact) > 0 {
		match, cl.fileToCheck = exact, false
	}
	if i := slices.IndexFunc(match, func(j localJetway) bool { return j.socket == want.socket }); i >= 0 {
		match = match[i : i+1]
	}
	switch len(match) {
	case 0:
		return nil
	case 1:
		if want.any { // the default address was a guess
			cl.useAddressOf(&match[0])
		}
		cl.useSocket(match[0].socket)
		return nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d load balancers run on this machine; choose one:", len(match))
	for _, j := range match {
		b.WriteString("\n" + j.hint())
	}
	return errors.New(b.String())
}

// findBusySocket is findSocket for commands that are no health checks, and so can wait for a
// busy Jetway.
func (cl *client) findBusySocket(ctx context.Context, want wantedJetway, paths []string) (err error) {
	late := func(j localJetway) bool { return errors.Is(j.err, context.DeadlineExceeded) }
	timeout := socketTimeout
	for range socketTries {
		if err = cl.findSocket(ctx, want, paths, timeout); err != nil || cl.socket != "" || cl.isProbe || !slices.ContainsFunc(cl.others, late) {
			break
		}
		if cl.progress != nil {
			timeout *= 3 // two minutes in all
		}
	}
	return err
}

// hostOf returns host:port of a URL.
func hostOf(base string) string {
	_, host, _ := strings.Cut(base, "://")
	return strings.Replace(host, "localhost:", "127.0.0.1:", 1)
}

// hint says how to use this Jetway, or why this user cannot.
func (j *localJetway) hint() string {
	if errors.Is(j.err, context.DeadlineExceeded) {
		return "The Jetway at the admin socket " + printable(j.socket) + " does not respond"
	} else if j.err != nil {
		return "This user " + printable(firstLine(j.err))
	}
	return fmt.Sprintf("For %s, which uses %s, add --admin unix:%s", printable(j.Name), printable(j.ConfigFile), j.socket)
}

// another returns a client for the API of another load balancer.
func (cl *client) another(ctx context.Context, base string) (*client, error) {
	o := *cl
	o.baseURL, o.socket, o.http.Transport = base, "", cl.tcp
	if o.ownCredentials {
		return &o, nil
	}
	return &o, o.findBusySocket(ctx, wantedJetway{baseURL: base}, admin.FindSockets())
}

// sameFile reports whether two paths lead to the same file. It works also if this
// user cannot read them, and if the file has been replaced.
func sameFile(a, b string) bool {
	x, _ := os.Stat(a) // nil is never the same file
	y, _ := os.Stat(b)
	return absolute(a) == absolute(b) || os.SameFile(x, y)
}

func absolute(file string) string {
	path, err := filepath.Abs(file)
	if err != nil {
		return file
	}
	return path
}
