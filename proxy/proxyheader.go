package proxy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"

	"jetway/internal/connlimit"

	"github.com/pires/go-proxyproto"
)

// readProxyHeader reads the PROXY protocol header and sets the client's address.
// It returns the data that was read with the header.
func (c *clientConn) readProxyHeader() (ahead []byte, err error) {
	r := bufio.NewReaderSize(c.socket, headBuffer)
	if err := awaitProxyLine(r); err != nil {
		return nil, err
	}
	plain, err := simplifyProxyHeader(r)
	if err != nil {
		return nil, err
	}
	header, err := proxyproto.Read(plain)
	if err != nil {
		return nil, err
	}
	if addr := connlimit.AddrOf(header.SourceAddr); header.Command == proxyproto.PROXY && addr.IsValid() {
		c.addr = addr
		if to, ok := header.DestinationAddr.(*net.TCPAddr); ok && saysTLS(header) && c.listener.state.Load().tls == nil {
			c.tlsInFrontPort = uint16(to.Port)
		}
	}
	ahead = make([]byte, r.Buffered())
	_, err = io.ReadFull(r, ahead)
	return ahead, err
}

// logBadProxyHeader says why a connection ends without a word, unless it has sent nothing, as a check of the port does.
func (c *clientConn) logBadProxyHeader(st *listenerState, err error) {
	if _, isOfSocket := errors.AsType[net.Error](err); isOfSocket || errors.Is(err, io.EOF) {
		return
	}
	if e := c.server.proxyHeaderLogs.warn(&c.server.log); e != nil {
		e.Str("listener", st.Name).Str("client", c.addr.String()).Str("error", escapeLine([]byte(err.Error()))).Msg("closed a connection without a valid header, which proxy_protocol requires")
	}
}

// saysTLS reports whether a version 2 header says that the client uses TLS (PROXY protocol, 2.2.6).
func saysTLS(h *proxyproto.Header) bool {
	const clientSSL = 1
	list, _ := h.TLVs() // invalid ones say nothing
	return slices.ContainsFunc(list, func(t proxyproto.TLV) bool {
		return t.Type == proxyproto.PP2_TYPE_SSL && len(t.Value) > 0 && t.Value[0]&clientSSL != 0
	})
}

// simplifyProxyHeader takes a version 2 header from r if the library would refuse it although it is
// valid (PROXY protocol, 2.2). It returns it as LOCAL if it has no address, and of long extensions
// only with the flags for saysTLS. A version 1 header goes to simplifyProxyLine. For other data it returns r.
func simplifyProxyHeader(r *bufio.Reader) (*bufio.Reader, error) {
	const command, family, length, fixed = 12, 13, 14, 16
	if first, _ := r.Peek(1); string(first) == "P" {
		return simplifyProxyLine(r), nil
	} else if string(first) != "\r" {
		return r, nil
	}
	start, _ := r.Peek(fixed)
	if len(start) < fixed || !bytes.HasPrefix(start, proxyproto.SIGV2) {
		return r, nil
	}
	left := int(binary.BigEndian.Uint16(start[length:]))
	addresses := [16]int{1: 12, 2: 36, 3: 216}[start[family]>>4]
	if addresses > 0 && left <= int(proxyproto.MaxV2HeaderSize) {
		return r, nil
	}
	header := make([]byte, fixed+addresses)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	if addresses == 0 && header[command] == byte(proxyproto.PROXY) {
		header[command] = byte(proxyproto.LOCAL)
	}
	for left -= addresses; left > 0; {
		size := left
		if tlv, _ := r.Peek(min(left, 4)); len(tlv) == 4 { // type, length, first byte of the value
			size = min(3+int(binary.BigEndian.Uint16(tlv[1:])), left)
			if tlv[0] == byte(proxyproto.PP2_TYPE_SSL) && size > 3 {
				header = append(header[:fixed+addresses], tlv[0], 0, 1, tlv[3])
			}
		}
		if _, err := r.Discard(size); err != nil {
			return nil, err
		}
		left -= size
	}
	binary.BigEndian.PutUint16(header[length:], uint16(len(header)-fixed))
	return bufio.NewReaderSize(bytes.NewReader(header), len(header)), nil
}

// simplifyProxyLine takes a version 1 header from r if its destination is of another family or a Unix socket, which the library refuses.
// nginx sends that for a client whose address it has from another proxy. Jetway does not use the destination, so the source replaces it.
func simplifyProxyLine(r *bufio.Reader) *bufio.Reader {
	const source, destination, count = 2, 3, 6
	start, _ := r.Peek(min(r.Buffered(), proxyLineMax))
	line := start[:bytes.IndexByte(start, '\n')+1]
	words := bytes.Split(line, []byte(" "))
	if len(words) != count {
		return r
	}
	if !bytes.HasPrefix(words[destination], []byte("unix:")) {
		if to, err := netip.ParseAddr(string(words[destination])); err != nil || to.Is6() == bytes.ContainsRune(words[source], ':') {
			return r
		}
	}
	words[destination] = words[source]
	plain := bytes.Join(words, []byte(" "))
	r.Discard(len(line))
	return bufio.NewReaderSize(bytes.NewReader(plain), len(plain))
}

// proxyLineMax is the length of the longest version 1 header (PROXY protocol,
// 2.1).
const proxyLineMax = 107

// awaitProxyLine waits until a version 1 header is complete. The library needs
// it in one piece, but a sender may split it.
func awaitProxyLine(r *bufio.Reader) error {
	for n := 1; n <= proxyLineMax; n++ {
		b, err := r.Peek(n)
		if err != nil {
			return err
		}
		if b[0] != 'P' || b[n-1] == '\n' {
			return nil
		}
	}
	return nil
}
