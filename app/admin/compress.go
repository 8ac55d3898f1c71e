package admin

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"

	"jetway/app/order"
)

// jsonType is the content type of JSON.
const jsonType = "application/json"

// compressMin is the smallest response that is compressed. For smaller ones, the
// time is worth more than the bytes.
const compressMin = 16 << 10

func acceptsGzip(r *http.Request) bool {
	_, rest, has := strings.Cut(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), "gzip")
	weight, _, _ := strings.Cut(rest, ",")
	return has && strings.TrimRight(weight, "0.") != ";q="
}

func compress(plain []byte) []byte {
	if len(plain) < compressMin {
		return nil
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if err != nil {
		panic("BUG: cannot compress a response: " + err.Error())
	}
	z.Write(plain) // a bytes.Buffer returns no error
	z.Close()
	return packed.Bytes()
}

// respondEncoded sends a response. If that is large and the client accepts gzip, it sends what pack makes of it.
func respondEncoded(w http.ResponseWriter, r *http.Request, status int, contentType string, body []byte, pack packer) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Vary", "Accept-Encoding")
	if len(body) >= compressMin && acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		body = pack(body)
	}
	w.WriteHeader(status)
	w.Write(body) // if this fails, the client has left
}

type packer func(plain []byte) []byte

// respondWith is respondEncoded for an Op that encodes its response itself.
func respondWith(c *order.Call, contentType string, body []byte, pack packer) {
	c.Respond = func(w http.ResponseWriter) { respondEncoded(w, c.Request, http.StatusOK, contentType, body, pack) }
}
