package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"jetway/contrib/signup"
)

// This file plays the life of a customer, with the sample application of contrib/signup. It has a pair of load balancers of its
// own, because their tenants are in the store.

const (
	customer   = "acme"
	trialQuota = 5
	signUpConf = `loadbalancer:
  name: %s
  state_dir: %q
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
  webhooks: {url: "%s/hooks", secret: %q, types: [quota.reached]}
membership:
  static: [{domain: api, host: 127.0.0.1, http: %d}]
standby: {listen: "127.0.0.1:%d", peers: ["127.0.0.1:%d", "127.0.0.1:%d"], key_file: signup.key}
tenants:
  directory: {store: true}
  identify: [{api_key: {header: X-Api-Key}}]
  plans: {trial: {monthly_quota: {requests: %d}}}
services:
  api: {hosts: [` + apiHost + `], domains: {api: {}}}
`
)

func signUpCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "signup",
		Short:  "Let a customer sign up, use up its quota, and leave",
		Args:   cobra.NoArgs,
		Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			out, began := cmd.OutOrStdout(), time.Now()
			fmt.Fprint(out, "The application of contrib/signup calls the first of two load balancers. After each call, a client asks both.\n\n")
			k := &checks{out: out, started: began}
			k.printHead()
			if err := playSignUp(ctx, k.printResult); err != nil {
				return err
			}
			return k.printSum()
		},
	}
}

// signUpScene has the processes, and the application in this one.
type signUpScene struct {
	pair   [2]balancer
	client *client
	app    signup.App
	site   string      // URL of the application
	said   chan string // by the application
}

// playSignUp calls report with the result of each step.
func playSignUp(ctx context.Context, report func(what, expected, seen string)) (err error) {
	dir, err := os.MkdirTemp("", "jetway-demo-")
	if err != nil {
		return fmt.Errorf("cannot create a directory for the demo: %w", err)
	}
	defer os.RemoveAll(dir)
	ps, err := newProcesses(dir)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		return fmt.Errorf("cannot listen for the application: %w", err)
	}
	defer ln.Close()
	free := newPorts()
	defer free.releaseAll()
	defer ps.stopAll()
	s := &signUpScene{pair: [2]balancer{{Name: "signup1"}, {Name: "signup2"}}, client: newClient(waitMax), site: "http://" + ln.Addr().String(), said: make(chan string, 100)}
	if err = s.start(ctx, dir, ps, free); err == nil {
		go http.Serve(ln, s.app.Handler())
		err = s.play(ctx, report)
	}
	if err != nil {
		return errors.Join(err, ps.logTails())
	}
	return nil
}

func (s *signUpScene) start(ctx context.Context, dir string, ps *processes, free *ports) error {
	a, b, member := &s.pair[0], &s.pair[1], 0
	secret := func() string { return base64.StdEncoding.EncodeToString([]byte((rand.Text() + rand.Text())[:32])) }
	s.app.Secret, s.app.Log = "whsec_"+secret(), func(line string) { s.said <- line }
	err := cmp.Or(free.reserveAll(map[*int]int{&a.HTTP: 8380, &a.Admin: 9380, &a.Standby: 8047, &b.HTTP: 8390, &b.Admin: 9390, &b.Standby: 8057, &member: 9963}),
		os.WriteFile(filepath.Join(dir, "signup.key"), []byte(secret()), 0o600))
	if free.release(member); err == nil {
		_, err = ps.start("api", "demo", "app", "--name", "api", "--domain", "api", "--port", strconv.Itoa(member))
	}
	for i := 0; i < len(s.pair) && err == nil; i++ {
		lb := &s.pair[i]
		path := filepath.Join(dir, lb.Name+".conf")
		conf := fmt.Sprintf(signUpConf, lb.Name, filepath.Join(dir, lb.Name), lb.HTTP, lb.Admin, s.site, s.app.Secret, member, lb.Standby, a.Standby, b.Standby, trialQuota)
		if free.release(lb.HTTP, lb.Admin, lb.Standby); err == nil {
			err = os.WriteFile(path, []byte(conf), 0o600)
		}
		if err == nil {
			_, err = ps.start(lb.Name, "run", "-c", path)
		}
	}
	for i := 0; i < len(s.pair) && err == nil; i++ {
		err = retryUntil(ctx, func() error {
			if err := ps.unexpectedExit(); err != nil {
				return stopWaiting{err}
			}
			return s.isReady(&s.pair[i])
		})
	}
	if err != nil {
		return err
	}
	made, err := s.client.runCommand(a, "tokens", "create", "signup", "--scope", "tenants")
	s.app.API, s.app.Token = fmt.Sprintf("http://%s:%d", loopback, a.Admin), strings.SplitN(made, "\n", 2)[0]
	return err
}

// isReady returns an error until a load balancer has its member and has joined its peer. Only then does it know that a key is wrong.
func (s *signUpScene) isReady(b *balancer) error {
	members, err := s.client.members(b)
	if seen := s.ask(b, "none"); err != nil || len(members) == 0 || members[0].State != "up" || seen != "401" {
		return fmt.Errorf("%s is not ready: %v, %s, %v", b.Name, members, seen, err)
	}
	return nil
}

// ask returns the status for a key, or the tenant that the member has got.
func (s *signUpScene) ask(b *balancer, key string) string {
	r, err := s.client.ask(request{port: b.HTTP, host: apiHost, path: "/", header: [2]string{"X-Api-Key", key}})
	switch {
	case err != nil:
		return err.Error()
	case r.status == http.StatusOK:
		return r.Headers["X-Tenant-Name"]
	}
	return strconv.Itoa(r.status)
}

// submit sends a form, and returns the key and the account on the page, if it has them.
func (s *signUpScene) submit(path string, form url.Values) (key, account string, err error) {
	res, err := (&http.Client{Timeout: waitMax}).PostForm(s.site+path, form)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if m := regexp.MustCompile(`(?s)<code>(.*)</code>.*name="account" value="(\w+)"`).FindSubmatch(page); m != nil {
		key, account = string(m[1]), string(m[2])
	} else if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("the application says: %s", page)
	}
	return key, account, err
}

func (s *signUpScene) play(ctx context.Context, report func(what, expected, seen string)) error {
	both := func(what, key, expected string) {
		report(what, expected+", "+expected, s.ask(&s.pair[1], key)+", "+s.ask(&s.pair[0], key))
	}
	signUp := func() (key, account string, err error) {
		return s.submit("/signup", url.Values{"name": {customer}, "attempt": {rand.Text()}})
	}
	key, account, err := signUp()
	if err != nil {
		return err
	}
	both("a customer signs up, and gets a key", key, customer)
	for range trialQuota {
		s.ask(&s.pair[0], key)
	}
	for line, late := "", time.After(waitMax); !strings.Contains(line, "suspended"); {
		select {
		case line = <-s.said:
		case <-late:
			return errors.New("the application has not heard of the quota")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	both("its quota is used up: it is suspended", key, "402")
	if _, _, err := s.submit("/close", url.Values{"account": {account}}); err != nil {
		return err
	}
	both("it closes its account: its key ends", key, "401")
	if key, _, err = signUp(); err == nil {
		both("another customer takes the name", key, customer)
	}
	return err
}
