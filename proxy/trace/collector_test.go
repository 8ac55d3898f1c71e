package trace

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/outbound"
)

// exportTo sends two batches, and returns the second and the encoding of each request, and then the warnings.
func exportTo(t *testing.T, cfg Config, variables string, respond func(w http.ResponseWriter, isJSON bool)) (got string) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Endpoint = "http://c"
		tracer, s := settingsOf(&cfg, variables)
		began := time.Now()
		s.client.Transport = collector(func(r *http.Request) (*http.Response, error) {
			w, encoding := httptest.NewRecorder(), strings.TrimPrefix(r.Header.Get("Content-Type"), "application/")
			got += fmt.Sprint(time.Since(began).Round(time.Second).Seconds(), " ", encoding, ", ")
			respond(w, encoding == "json")
			return w.Result(), nil
		})
		for range 2 {
			tracer.export(context.Background(), context.Background(), s, make([]Span, 5))
		}
		got += fmt.Sprint("sent ", tracer.sent.Load(), " ", tracer.Warnings())
	})
	return got
}

func TestEncodings(t *testing.T) {
	f := func(cfg Config, variables string, status int, message, want string) {
		t.Helper()
		if got := exportTo(t, cfg, variables, func(w http.ResponseWriter, isJSON bool) {
			if isJSON {
				http.Error(w, message, status)
			}
		}); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(Config{}, "", 415, "", "0 json, 0 x-protobuf, 0 x-protobuf, sent 10 []")
	f(Config{}, "", 400, "proto: cannot parse invalid wire-format data", "0 json, 0 x-protobuf, 0 x-protobuf, sent 10 []")
	for _, message := range []string{"", "<p>Bad Request</p>", "Error parsing message", "unexpected EOF", "invalid wire type 7 at offset 1"} {
		f(Config{}, "", 400, message, "0 json, 0 x-protobuf, 0 x-protobuf, sent 10 []")
		f(Config{}, "", 500, message, "0 json, 0 x-protobuf, 0 x-protobuf, sent 10 []")
	}
	f(Config{}, "", 401, "", "0 json, 0 json, sent 0 [cannot")
	const tooLarge = "0 json, 0 x-protobuf, 0 json, sent 0 [cannot send spans to c: status 400: a span is too large]"
	if got := exportTo(t, Config{}, "", func(w http.ResponseWriter, _ bool) { http.Error(w, "a span is too large", 400) }); got != tooLarge {
		t.Errorf("got %s, want %s", got, tooLarge)
	}
	f(Config{}, "PROTOCOL=http/json", 415, "", "0 json, 0 json, sent 0 [cannot")
	f(Config{}, "PROTOCOL=HTTP/PROTOBUF", 415, "", "0 x-protobuf, 0 x-protobuf, sent 10")
	f(Config{Protocol: asProtobuf}, "PROTOCOL=http/json", 415, "", "0 x-protobuf, 0 x-protobuf, sent 10")
}

func TestMessagesOfCollector(t *testing.T) {
	f := func(status int, contentType, body, want string) {
		t.Helper()
		if got := exportTo(t, Config{}, "HEADERS=authorization=Bearer%20s3cret-token", func(w http.ResponseWriter, _ bool) {
			w.Header().Set("Content-Type", contentType)
			w.WriteHeader(status)
			w.Write([]byte(body))
		}); !strings.HasSuffix(got, want) {
			t.Errorf("%q: got %s, want %s", body, got, want)
		}
	}
	const protobuf, rejected = "application/x-protobuf", "sent 6 [the collector c has rejected 2 of the last 5 spans: too old]"
	partial := string(appendMessage(nil, 1, func(b []byte) []byte { return appendVarint(appendBytes(b, 2, "too old"), 1, 2) }))
	f(200, protobuf, partial, rejected)
	f(200, "application/json", `{"partialSuccess": {"rejectedSpans": "2", "errorMessage": "too old"}}`, rejected)
	f(202, "", `{"partial_success": {"rejected_spans": 2, "error_message": "too\u001b\nold"}}`, rejected)
	f(200, "", `{"partialSuccess": {"errorMessage": "slow down"}}`, "sent 10 [the collector c has rejected 0 of the last 5 spans: slow down]")
	for _, success := range []string{"", "OK", "{}", `{"partialSuccess": {}}`, "\n\x00", partial[:5], strings.Repeat("\xff", 30)} {
		f(200, protobuf, success, "sent 10 []")
	}
	f(401, protobuf, string(appendBytes(appendVarint(nil, 1, 16), 2, "no such key")), "status 401: no such key]")
	f(401, "application/json", `{"code": 16, "message": "s3cret-token has expired"}`, "status 401: ****** has expired]")
	f(404, "text/html", "<html>", "status 404]")
}

func TestRetryAfter(t *testing.T) {
	for name, set := range map[string]func(h http.Header){
		"seconds": func(h http.Header) { h.Set("Retry-After", "90") },
		"date": func(h http.Header) {
			h.Set("Retry-After", time.Now().Add(90*time.Second).UTC().Format(http.TimeFormat))
		},
		"other clock": func(h http.Header) {
			h.Set("Date", "Sun, 06 Nov 1994 08:49:00 GMT")
			h.Set("Retry-After", "Sunday, 06-Nov-94 08:50:30 GMT")
		},
	} {
		got := exportTo(t, Config{}, "", func(w http.ResponseWriter, _ bool) {
			set(w.Header())
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		if !strings.HasPrefix(got, "0 json, 90 json, 180 json, 270 json, 360 json,") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// TestMistakenEndpoint: the warning names the two usual mistakes.
func TestMistakenEndpoint(t *testing.T) {
	f := func(endpoint string, err error, want string) {
		t.Helper()
		_, s := settingsOf(nil, "ENDPOINT="+endpoint)
		s.client.Transport = collector(func(*http.Request) (*http.Response, error) {
			if err != nil {
				return nil, err
			}
			return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
		})
		if got := s.post(t.Context(), nil, false).err.Error(); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %s, want %s", endpoint, got, want)
		}
	}
	f("http://c:4317", errors.New("closed"), "usually 4318")
	f("http://c:80", fmt.Errorf("malformed HTTP response %q", "\x00\x00\x06\x04"), "usually 4318")
	f("http://c:4318", errors.New("closed"), "closed")
	f("http://c:4318/v1/traces", nil, "without /v1/traces")
	f("http://c:4318", nil, "status 404")
}

// TestSilentHandshake: a request that has given up leaves no connection behind.
func TestSilentHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		_, s := settingsOf(&Config{Endpoint: "https://collector.test"}, "")
		transport := s.client.Transport.(*outbound.Watched)
		transport.Proxy, transport.DialContext = nil, func(context.Context, string, string) (net.Conn, error) { return ours, nil }
		if s.post(t.Context(), nil, false).err == nil {
			t.Fatal("it was sent")
		}
		theirs.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := io.ReadAll(theirs); err != nil {
			t.Errorf("the connection is still open: %v", err)
		}
	})
}

func TestMessageHasNoSecretOfURL(t *testing.T) {
	s := &Settings{url: &url.URL{RawQuery: "key=s3cret%2Bkey"}}
	if got := s.printable("/v1?key=s3cret%2Bkey: s3cret+key has expired"); got != "/v1?******: ****** has expired" {
		t.Error(got)
	}
}

func TestWebPageIsNoCollector(t *testing.T) {
	got := exportTo(t, Config{}, "", func(w http.ResponseWriter, _ bool) { io.WriteString(w, "<!DOCTYPE html><p>Welcome") })
	if !strings.Contains(got, "sent 0 [cannot send spans to c: it responds with a web page") {
		t.Error(got)
	}
}

// TestBatchSurvives a limit of the size, and a reload while it waits.
func TestBatchSurvives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracer, s := settingsOf(&Config{Endpoint: "http://c"}, "")
		began, whole := time.Now(), int64(len(tracer.encode(s, make([]Span, batchSpans), false)))
		s.client.Transport = collector(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			if time.Since(began) < 8*time.Second {
				tracer.settings.Store(new(*s))
				w.Header().Set("Retry-After", "8")
				w.WriteHeader(http.StatusTooManyRequests)
			} else if r.ContentLength > whole/3 {
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			}
			return w.Result(), nil
		})
		if tracer.export(t.Context(), t.Context(), s, make([]Span, batchSpans)); tracer.sent.Load() != batchSpans {
			t.Errorf("sent %d: %v", tracer.sent.Load(), tracer.Warnings())
		}
	})
}

// TestStopTriesOnceMore, unless the collector has asked for a pause.
func TestStopTriesOnceMore(t *testing.T) {
	for retryAfter, want := range map[string]int{"": 2, "60": 1} {
		synctest.Test(t, func(t *testing.T) {
			tracer, s := settingsOf(&Config{Endpoint: "http://c"}, "")
			running, stop := context.WithTimeout(t.Context(), time.Millisecond)
			defer stop()
			tries := 0
			s.client.Transport = collector(func(*http.Request) (*http.Response, error) {
				tries++
				w := httptest.NewRecorder()
				w.Header().Set("Retry-After", retryAfter)
				w.WriteHeader(http.StatusServiceUnavailable)
				return w.Result(), nil
			})
			if tracer.export(running, t.Context(), s, make([]Span, 5)); tries != want || tracer.failed.Load() != 5 {
				t.Errorf("Retry-After %q: %d tries, want %d; %d spans have failed", retryAfter, tries, want, tracer.failed.Load())
			}
		})
	}
}
