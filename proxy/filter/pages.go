package filter

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"html"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"jetway/balancer"
	"jetway/internal/problem"
)

// Pages gives browsers the operator's pages in place of the built-in one.
type Pages struct {
	// HTML for all errors that `for` does not name; empty: the built-in page
	File string `key:"file" is:"file" check:"page"`
	// `REASON: file`, `503: file` or `5xx: file`; the first of these three that fits counts
	For []PageFile `key:"for" is:"pages"`
	// responses of members with these statuses get a page too, such as 502-504; its reason is `member_error`, which the access log does not have; with `tenants.amounts`, it waits for the end of a chunked body, and breaks with that.
	// Such a page has no `Content-Security-Policy`, not even that of `response_headers`
	MemberErrors []balancer.StatusRange `key:"member_errors,optional" is:"status codes"`

	From *PageService // in place of all that
}

// PageFile is the file for a reason, a status, or a class such as 5xx.
type PageFile struct{ For, File string }

// MemberError is the reason on a page that replaces the response of a member.
const MemberError = "member_error"

// PageType is the Content-Type of pages.
const PageType = "text/html; charset=utf-8"

// smallPage is the size up to which a page is shown although memory is short. Each response has its own copy.
const smallPage = 16 << 10

// PageFacts is what a page can say.
type PageFacts struct {
	Status                             int
	Reason, Message, RequestID, Tenant string
}

// value returns the text for a placeholder, and whether there is one with this name.
func (f *PageFacts) value(name string) (string, bool) {
	i := slices.Index([]string{"status", "reason", "message", "request_id", "tenant"}, name)
	return html.EscapeString([]string{"", strconv.Itoa(f.Status), f.Reason, f.Message, f.RequestID, f.Tenant}[i+1]), i >= 0
}

// BuiltInPage returns the page that browsers get without a setting.
func (f *PageFacts) BuiltInPage() []byte {
	title := fasthttp.StatusMessage(f.Status)
	if f.Reason == "maintenance" {
		title = "Down for Maintenance"
	}
	return Page{`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:,">
<title>` + title + `</title>
<style>
:root { color-scheme: light dark }
body { margin: 22vh auto 0; padding: 0 1.5rem; max-width: 36rem; font: 1.125rem/1.5 system-ui, sans-serif; overflow-wrap: anywhere }
h1 { margin: 0; font-size: 1.75rem; font-weight: 600 }
footer { margin-top: 2rem; padding-top: 1rem; border-top: 1px solid #8886; font-size: .8125rem; opacity: .7 }
</style>
<h1>` + title + "</h1>\n<p>", "message", "</p>\n<footer>", "status", " (", "reason", ", request ", "request_id", ")</footer>\n</html>\n"}.fill(f)
}

// Page is HTML, with the name of a placeholder in every second element.
type Page []string

// ParsePage splits HTML at its placeholders. {{word}} is the text {word}. Scripts and styles stay as they are: they
// have braces of their own, and other rules for escaping. The error continues a sentence that begins with the file.
func ParsePage(data []byte) (Page, error) {
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return nil, errors.New("is empty")
	case !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0:
		return nil, problem.New("is not text in UTF-8", "an HTML file that is saved as UTF-8")
	}
	page, text, end := Page{""}, string(data), 0
	for _, at := range regexp.MustCompile(`(?is)<script[\s>].*?</script|<style[\s>].*?</style|\{\{\w+\}\}|\{\w+\}`).FindAllStringIndex(text, -1) {
		if text[at[0]] == '<' {
			continue
		}
		page[len(page)-1] += text[end:at[0]]
		end = at[1]
		name := text[at[0]+1 : end-1]
		if _, known := new(PageFacts).value(name); known {
			page = append(page, name, "")
		} else if name[0] == '{' {
			page = append(page, "", name)
		} else {
			return nil, problem.New(fmt.Sprintf("has {%s} in line %d, which is no placeholder", name, 1+strings.Count(text[:end], "\n")),
				"{status}, {reason}, {message}, {request_id} or {tenant}, or {{"+name+"}} for this text")
		}
	}
	page[len(page)-1] += text[end:]
	return page, nil
}

func (p Page) fill(f *PageFacts) (b []byte) {
	for i, part := range p {
		if i%2 == 1 {
			part, _ = f.value(part)
		}
		b = append(b, part...)
	}
	return b
}

// New implements Settings.
func (p *Pages) New(env *Env) (Filter, error) {
	if p.From != nil {
		return p.From.newFilter(env), nil
	}
	if slices.ContainsFunc(p.MemberErrors, func(r balancer.StatusRange) bool { return r.Lo < 400 }) {
		return Filter{}, problem.New("member_errors has a status that is no error", "statuses from 400 to 599")
	}
	pages, names := map[string]Page{}, []string{}
	for _, f := range append(slices.Clone(p.For), PageFile{"", p.File}) {
		if f.File == "" {
			continue
		}
		data, err := env.ReadFile(f.File)
		if err != nil {
			return Filter{}, err
		}
		if pages[f.For], err = ParsePage(data); err != nil {
			return Filter{}, fmt.Errorf("%q %w", f.File, err)
		}
		names = append(names, cmp.Or(f.For, "all errors"))
	}
	about := "has pages for " + cmp.Or(strings.Join(names, ", "), "nothing")
	if len(p.MemberErrors) > 0 {
		about += "; replaces errors of members"
	}
	return Filter{About: about, Response: func(x *Exchange) {
		facts, ok := p.facts(x)
		if !ok {
			return
		}
		status := strconv.Itoa(facts.Status)
		for _, name := range [...]string{facts.Reason, status, status[:1] + "xx", ""} {
			if pages[name] == nil {
				continue
			}
			if page := pages[name].fill(&facts); len(page) <= smallPage || x.Reserve(int64(cap(page))) {
				showPage(x, page)
				return
			}
			break
		}
		if !x.Own {
			showPage(x, facts.BuiltInPage())
		}
	}}, nil
}

// facts reports whether a response gets a page.
func (p *Pages) facts(x *Exchange) (f PageFacts, ok bool) {
	status := x.Response.Status
	isListed := slices.ContainsFunc(p.MemberErrors, func(r balancer.StatusRange) bool { return status >= r.Lo && status <= r.Hi })
	if status < 400 || !x.Request.WantsPage() {
		if isListed && !x.Own { // a CDN must not give it to browsers
			vary(x, "Accept")
		}
		return f, false
	}
	f = PageFacts{Status: status, Reason: x.Reason, Message: x.Message, RequestID: string(x.ID)}
	if x.hasTenant() {
		f.Tenant = string(x.Route.Tenant.Name())
	}
	if x.Own {
		return f, x.Message != ""
	}
	f.Reason, f.Message = MemberError, "The server cannot serve this request."
	return f, isListed
}

// showPage replaces the body, and the headers that describe it.
func showPage(x *Exchange, page []byte) {
	for _, name := range [...]string{"content-encoding", "content-language", "content-disposition", "content-security-policy", "content-digest",
		"repr-digest", "digest", "content-md5", "etag", "last-modified", "expires", "trailer"} {
		x.Response.Drop(name)
	}
	x.Response.KeepPrivate(nil) // a CDN prefers its own headers to Cache-Control
	x.SetResponseHeader("Content-Type", PageType)
	x.SetResponseHeader("Cache-Control", "no-store")
	x.ChangeBody(&replacement{page: page})
}

// replacement is a Body that writes a page, whatever it gets.
type replacement struct {
	to   io.Writer
	page []byte // nil: it is written
}

func (r *replacement) Reset(to io.Writer)          { r.to = to }
func (r *replacement) Write(b []byte) (int, error) { return len(b), nil }
func (r *replacement) Close() error                { return r.Flush() }

func (r *replacement) Flush() (err error) {
	if r.page != nil {
		_, err = r.to.Write(r.page)
	}
	r.page = nil
	return err
}
