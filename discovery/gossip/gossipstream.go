package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

const (
	messageHeaderSize  = 5        // type and length
	messageSizeMax     = 20 << 20 // memberlist's maxPushStateBytes
	encryptionNonce    = 12
	encryptionOverhead = 29      // version, nonce and authentication tag
	firstBufferSize    = 4 << 10 // for each stranger that has sent a header
)

var (
	errForged   = errors.New("refusing a gossip message that no real node sends")
	errNoMemory = errors.New("refusing a gossip message, because other connections need the memory")
)

// gossipStream is a connection between two nodes. If gossip is encrypted, it
// receives the first message completely and checks its key before memberlist
// gets a byte of it. Each side sends only one message.
//
// Its buffer grows with the bytes that have arrived, not with the announced
// length.
type gossipStream struct {
	net.Conn
	filter   *gossipFilter
	reserve  func(bytes int) bool // returns false if there is no memory for this connection
	received bool                 // receive has been called
	unread   []byte               // received bytes that memberlist has not read yet
}

// Read implements net.Conn. Only one goroutine may call it.
func (s *gossipStream) Read(p []byte) (int, error) {
	if !s.received && s.filter.keys != nil {
		if _, err := s.receive(); err != nil {
			return 0, err
		}
	}
	if len(s.unread) > 0 {
		n := copy(p, s.unread)
		if s.unread = s.unread[n:]; len(s.unread) == 0 {
			s.unread = nil // frees the buffer
		}
		return n, nil
	}
	return s.Conn.Read(p)
}

// receive reads the first message and reports whether its sender has a key of
// the gossip pool.
//
// If not, memberlist gets a short message that it cannot decrypt either. So the
// other node receives the usual error, which helps its operator.
func (s *gossipStream) receive() (authenticated bool, err error) {
	s.received = true
	var header [messageHeaderSize]byte
	if _, err := io.ReadFull(s.Conn, header[:1]); err != nil {
		return false, err
	}
	if header[0] != encryptedMessageType {
		s.unread = header[:1] // memberlist refuses it without reading more
		return false, nil
	}
	if _, err := io.ReadFull(s.Conn, header[1:]); err != nil {
		return false, err
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > messageSizeMax {
		s.unread = header[:] // the same
		return false, nil
	}
	message, err := s.readMessage(header[:], messageHeaderSize+int(size))
	if err != nil {
		return false, err
	}
	if size <= encryptionOverhead || message[encryptionVersionOffset] == encryptionVersion0 { // memberlist also panics if it is empty
		s.filter.forged.Add(1)
		return false, errForged
	}
	if authenticated = s.filter.authenticate(message); !authenticated {
		message = make([]byte, messageHeaderSize+encryptionOverhead)
		message[0], message[messageHeaderSize-1], message[encryptionVersionOffset] = encryptedMessageType, encryptionOverhead, 1
	}
	s.unread = message
	return authenticated, nil
}

// readMessage reads the rest of a message of size bytes.
func (s *gossipStream) readMessage(header []byte, size int) ([]byte, error) {
	b := append(make([]byte, 0, min(size, firstBufferSize)), header...) // size is at least that of the header
	for len(b) < size {
		if len(b) == cap(b) {
			next := min(2*cap(b), size)
			if !s.reserve(next) {
				return nil, errNoMemory
			}
			old := cap(b)
			b = append(make([]byte, 0, next), b...)
			if old > firstBufferSize {
				s.reserve(-old)
			}
		}
		n, err := s.Conn.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// authenticate reports whether a message is encrypted with a key of the gossip
// pool. memberlist decrypts it again, because it accepts only encrypted
// messages.
func (f *gossipFilter) authenticate(message []byte) bool {
	f.authenticating.Lock() // one copy at a time
	defer f.authenticating.Unlock()
	sealed := message[encryptionVersionOffset+1:]
	for _, key := range f.keys.GetKeys() {
		block, err := aes.NewCipher(key)
		if err != nil {
			continue
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			continue
		}
		if _, err := gcm.Open(nil, sealed[:encryptionNonce], sealed[encryptionNonce:], message[:messageHeaderSize]); err == nil {
			return true
		}
	}
	return false
}
