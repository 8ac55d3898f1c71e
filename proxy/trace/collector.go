package trace

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"jetway/internal/outbound"
)

// This file sends one request to a collector, and reads its response.

const (
	retryAfterMax = 10 * time.Minute
	messageMax    = 200
)

// result is what has come of one request.
type result struct {
	rejected uint64 // spans
	message  string // of the collector

	err               error
	again             time.Duration // the least time before another try; negative: there must be none
	isTooLarge        bool
	refusesEncoding   bool
	mayRefuseEncoding bool // it gives no reason, or one that only its decoder understands
}

// hasCollectorOf reports whether other, which can be nil, sends to the same URL with the same headers.
func (s *Settings) hasCollectorOf(other *Settings) bool {
	return other != nil && other.url.String() == s.url.String() && maps.EqualFunc(s.headers, other.headers, slices.Equal)
}

// post sends a body once.
func (s *Settings) post(ctx context.Context, body []byte, protobuf bool) result {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url.String(), bytes.NewReader(body))
	if err != nil {
		return result{again: -1, err: errors.New("its URL is invalid")}
	}
	request.Header = s.headers.Clone()
	request.Header.Set("User-Agent", "jetway")
	request.Header.Set("Content-Type", "application/json")
	if protobuf {
		request.Header.Set("Content-Type", "application/x-protobuf")
	}
	if s.gzip {
		request.Header.Set("Content-Encoding", "gzip")
	}
	response, err := s.client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return result{err: s.explain(failed.Err)} // without the URL, which can have a secret
	} else if err != nil {
		return result{err: err}
	}
	defer response.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10)) // the status decides
	status := response.StatusCode
	if status/100 == 2 && strings.Contains(response.Header.Get("Content-Type"), "html") && bytes.HasPrefix(bytes.TrimSpace(answer), []byte("<")) {
		return result{again: -1, err: errors.New("it responds with a web page; expected a collector")}
	} else if status/100 == 2 {
		rejected, message := partialSuccess(answer)
		return result{rejected: rejected, message: s.printable(message)}
	}
	r := result{again: -1, message: s.printable(failureMessage(answer, response.Header.Get("Content-Type")))}
	r.err = errors.New(strings.TrimSuffix(fmt.Sprintf("status %d: %s", status, r.message), ": "))
	switch status {
	case http.StatusNotFound:
		if strings.HasSuffix(s.url.Path, "/v1/traces/v1/traces") {
			r.err = fmt.Errorf("%w; expected OTEL_EXPORTER_OTLP_ENDPOINT without /v1/traces", r.err)
		}
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		r.again = outbound.RetryAfter(response.Header, retryAfterMax)
	case http.StatusRequestEntityTooLarge:
		r.isTooLarge = true
	case http.StatusUnsupportedMediaType:
		r.refusesEncoding = true
	case http.StatusBadRequest, http.StatusNotAcceptable, http.StatusUnprocessableEntity, http.StatusInternalServerError, http.StatusNotImplemented:
		r.mayRefuseEncoding = true // some collectors have no better status
		r.refusesEncoding, _ = regexp.MatchString(`(?i)json|proto(buf|:)|content.type|media type|wire.?(type|format)`, r.message)
	}
	return r
}

// explain adds a likely cause to the error of a request without a response. At a port for gRPC, that error differs by chance.
func (s *Settings) explain(err error) error {
	if s.url.Port() == "4317" || strings.Contains(err.Error(), `malformed HTTP response "\x00`) {
		return fmt.Errorf("%w; this seems to be the port for gRPC; expected the one for HTTP, usually 4318", err)
	}
	return err
}

// printable returns the beginning of a collector's message as one line, without the secrets of the request.
func (s *Settings) printable(message string) string {
	for _, values := range slices.AppendSeq(slices.AppendSeq([][]string{{s.url.RawQuery}}, maps.Values(s.url.Query())), maps.Values(s.headers)) {
		for secret := range strings.FieldsSeq(strings.Join(values, " ")) {
			if len(secret) >= 8 {
				message = strings.ReplaceAll(message, secret, "******")
			}
		}
	}
	message = strings.ToValidUTF8(message[:min(len(message), messageMax)], "")
	return strings.Join(strings.FieldsFunc(message, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}

// partialSuccess reads an ExportTraceServiceResponse in either encoding. Any other response is a full success.
func partialSuccess(body []byte) (rejected uint64, message string) {
	var v struct {
		PartialSuccess struct {
			RejectedSpans json.Number
			ErrorMessage  string
		}
	}
	// OTLP forbids the original names in JSON, but some collectors have them.
	names := strings.NewReplacer(`"partial_success"`, `"partialSuccess"`, `"rejected_spans"`, `"rejectedSpans"`, `"error_message"`, `"errorMessage"`)
	if json.Unmarshal([]byte(names.Replace(string(body))), &v) == nil {
		rejected, _ = strconv.ParseUint(string(v.PartialSuccess.RejectedSpans), 10, 64)
		return rejected, v.PartialSuccess.ErrorMessage
	}
	_, partial := protobufField(body, 1)
	rejected, _ = protobufField(partial, 1)
	_, text := protobufField(partial, 2)
	return rejected, string(text)
}

// failureMessage reads a google.rpc.Status in either encoding, or the text that other servers send.
func failureMessage(body []byte, contentType string) string {
	var v struct{ Message string }
	_ = json.Unmarshal(body, &v) // then it has none
	if strings.Contains(contentType, "protobuf") {
		_, text := protobufField(body, 2)
		return string(text)
	} else if strings.Contains(contentType, "html") {
		return ""
	}
	return cmp.Or(v.Message, string(body))
}

// protobufField returns a field of a message that has only numbers and texts; zero: it has none, or is malformed.
func protobufField(message []byte, field uint64) (number uint64, data []byte) {
	for len(message) > 0 {
		tag, tagSize := binary.Uvarint(message)
		n, size := binary.Uvarint(message[max(tagSize, 0):])
		if tagSize <= 0 || size <= 0 {
			break
		}
		message = message[tagSize+size:]
		switch {
		case tag == field<<3|wireVarint:
			return n, nil
		case tag&7 == wireVarint:
		case tag&7 != wireBytes || n > uint64(len(message)):
			return 0, nil
		case tag>>3 == field:
			return 0, message[:n]
		default:
			message = message[n:]
		}
	}
	return 0, nil
}
