package http1

// Error is the mistake because of which a request is refused. The zero value
// means that there is none.
type Error uint8

// All errors. Only those that callers use are exported.
const (
	badRequestLine Error = iota + 1
	badTarget
	BadHeader
	badHost
	badContentLength
	badTransferEncoding
	BadChunk
	BadUpgrade
	badExpect
	unknownTransferEncoding
	unsupportedVersion
	MethodNotAllowed
	targetTooLong
	HeadersTooLarge
	ErrorCount // number of errors, with the zero value
)

// Describe returns the status of the response, the reason code for response
// bodies, logs and metrics, and a message for people.
func (e Error) Describe() (status int, code, text string) {
	d := [ErrorCount]struct {
		status     int
		code, text string
	}{
		badRequestLine:          {400, "bad_request_line", "The request line is malformed."},
		badTarget:               {400, "bad_target", "The request target is malformed, or names another host than Host."},
		BadHeader:               {400, "bad_header", "A request header is malformed."},
		badHost:                 {400, "bad_host", "The Host header is missing or malformed."},
		badContentLength:        {400, "bad_content_length", "The Content-Length is malformed."},
		badTransferEncoding:     {400, "bad_transfer_encoding", "The Transfer-Encoding is malformed."},
		BadChunk:                {400, "bad_chunk", "The chunked body is malformed."},
		BadUpgrade:              {400, "bad_upgrade", "An upgrade request cannot have this body."},
		badExpect:               {417, "bad_expect", "The Expect header has an unsupported value."},
		unknownTransferEncoding: {501, "unknown_transfer_encoding", "The transfer encoding is not supported."},
		unsupportedVersion:      {505, "unsupported_version", "The HTTP version is not supported."},
		MethodNotAllowed:        {405, "method_not_allowed", "The method is not allowed here."},
		targetTooLong:           {414, "target_too_long", "The request target is too long."},
		HeadersTooLarge:         {431, "headers_too_large", "The request headers are too large."},
	}[e]
	return d.status, d.code, d.text
}
