package filter

import (
	"cmp"
	"fmt"
	"mime"
	"path/filepath"

	"jetway/internal/problem"
)

// Respond is a fixed response.
type Respond struct {
	// status of the response
	Status int `key:"status" default:"200" min:"200" max:"599"`
	// one line of text, without placeholders; `pages` do not apply, so without this or `file` the body is empty. Fixed responses and `redirect_to` have no `X-Request-Id`
	Body string `key:"body,optional"`
	// has the body, in place of `body`; Jetway keeps it in memory; a text in UTF-8, or in UTF-16 with a byte order
	// mark, is sent as UTF-8 with Unix line ends, and its XML declaration stays; any other file is sent as it is, and a
	// text in another encoding needs `content_type`
	File string `key:"file,optional" is:"file" check:"any"`
	// of the body; rare extensions such as .woff2 need this key, or the system's list of types
	ContentType string `key:"content_type,optional" missing:"by the file's extension, or plain text"`
}

// New implements Settings.
func (s *Respond) New(env *Env) (f Filter, err error) {
	reply := &Reply{Status: s.Status, Text: "A fixed response.", Body: []byte(s.Body)}
	switch {
	case s.Body != "" && s.File != "":
		return f, problem.New("it has body and file", "one of them")
	case s.Body+s.File != "" && (s.Status == 204 || s.Status == 205 || s.Status == 304):
		return f, problem.New(fmt.Sprintf("a response with status %d has no body", s.Status), "another status, or no body")
	case s.File != "":
		if reply.Body, err = env.ReadFile(s.File); err != nil {
			return f, err
		}
	}
	if len(reply.Body) > 0 || s.ContentType+s.File != "" {
		reply.Header = [][2]string{{"Content-Type", cmp.Or(s.ContentType, mime.TypeByExtension(filepath.Ext(s.File)), "text/plain; charset=utf-8")}}
	}
	return Filter{About: fmt.Sprintf("responds with status %d and %d bytes", s.Status, len(reply.Body)), Request: func(*Exchange) *Reply { return reply }}, nil
}
