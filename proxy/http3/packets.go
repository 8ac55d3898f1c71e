package http3

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
)

// In an upgrade, the old and the new process have the same socket. Both write to it, but
// only one reads it: the old one until HandOver, and then the new one.
//
// Each connection ID begins with the generation of its process, which is one more in the new
// one. The reader passes packets of earlier generations to the previous process, which does
// the same if there is an even older one. If the new process ends or does not use the socket,
// its link closes, and the old one reads again. But it begins no connections, because its configuration is outdated.

const (
	// idBytes is the length of connection IDs. quic-go tells a client that its connection is
	// gone only if the packet has more than 42 bytes, and so even an acknowledgement has.
	idBytes = 20
	// generationsMax is how many old processes can have clients at the same time.
	generationsMax = 256
	// handOverTimeout is how long a new process waits for an old one that hangs.
	handOverTimeout = 5 * time.Second
	// lastClientWait is how long after HandOver a client can begin whose first packet had come before.
	lastClientWait = 500 * time.Millisecond
	// linkBytes is how much may wait for the previous process, if the kernel allows it.
	linkBytes = 4 << 20
)

// packets is the socket as quic-go sees it. Only its reader calls ReadBatch.
type packets struct {
	*net.UDPConn
	batches    *ipv4.PacketConn
	owner      Owner
	generation atomic.Uint32
	previous   atomic.Pointer[net.UnixConn] // nil: there is no such process
	next       atomic.Pointer[net.UnixConn] // the same, also before it takes over
	handsOver  atomic.Bool
	leftAt     atomic.Pointer[time.Time] // when the next process got the socket; nil: it has not
	readsAgain atomic.Bool               // after HandOver, because no other process does

	// Only the reader uses these.
	hasTakenOver bool
	message      []byte
}

func newPackets(socket *net.UDPConn, previous *net.UnixConn, owner Owner) *packets {
	p := &packets{UDPConn: socket, batches: ipv4.NewPacketConn(socket), owner: owner}
	var first [4]byte
	rand.Read(first[:])
	p.generation.Store(binary.BigEndian.Uint32(first[:]))
	p.previous.Store(previous)
	return p
}

// NewLink returns what the next process needs as previous in NewPort. Close it when that process has started.
func (p *Port) NewLink() (io.Closer, error) {
	syscall.ForkLock.RLock() // no process that starts now may inherit them
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(ends[0]), "link"), os.NewFile(uintptr(ends[1]), "link")
	defer ours.Close()
	link, err := net.FileConn(ours)
	if err != nil {
		theirs.Close()
		return nil, err
	}
	if failed := p.packets.next.Swap(link.(*net.UnixConn)); failed != nil {
		failed.Close()
	}
	return theirs, nil
}

// HandOver leaves new connections to the process that has the last link. Open connections continue.
func (p *Port) HandOver() {
	p.packets.handsOver.Store(true)
	p.packets.SetReadDeadline(time.Unix(1, 0)) // wakes the reader
}

// hasLeft reports whether new connections are a matter for the next process.
func (p *packets) hasLeft() bool {
	at := p.leftAt.Load()
	return p.readsAgain.Load() || at != nil && time.Since(*at) > lastClientWait
}

func (p *packets) close() {
	p.Close()
	closeLink(&p.previous)
	closeLink(&p.next)
}

func closeLink(link *atomic.Pointer[net.UnixConn]) {
	if c := link.Swap(nil); c != nil {
		c.Close()
	}
}

// ConnectionIDLen implements quic.ConnectionIDGenerator.
func (p *packets) ConnectionIDLen() int { return idBytes }

// GenerateConnectionID implements quic.ConnectionIDGenerator.
func (p *packets) GenerateConnectionID() (quic.ConnectionID, error) {
	var id [idBytes]byte
	binary.BigEndian.PutUint32(id[:], p.generation.Load())
	rand.Read(id[4:])
	return quic.ConnectionIDFromBytes(id[:]), nil
}

// ReadBatch reads packets for quic-go, which ignores empty ones.
func (p *packets) ReadBatch(list []ipv4.Message, flags int) (int, error) {
	if !p.hasTakenOver {
		p.hasTakenOver = true
		p.takeOver()
	}
	for {
		n, err := p.read(list, flags)
		if errors.Is(err, net.ErrClosed) {
			return 0, err
		}
		if err != nil { // any other would end all connections
			p.SetReadDeadline(time.Time{})
			continue
		}
		for i := range list[:n] {
			if !p.keeps(&list[i]) {
				list[i].N = 0
			}
		}
		return n, nil
	}
}

// takeOver waits until the previous process has read the socket for the last time.
func (p *packets) takeOver() {
	link := p.previous.Load()
	if link == nil {
		return
	}
	var generation [4]byte
	link.SetReadDeadline(time.Now().Add(handOverTimeout))
	if n, _ := link.Read(generation[:]); n == len(generation) {
		p.generation.Store(binary.BigEndian.Uint32(generation[:]) + 1)
	}
	link.SetReadDeadline(time.Time{})
	link.SetWriteBuffer(linkBytes)
	go func() {
		io.Copy(io.Discard, link) // until that process ends
		closeLink(&p.previous)
	}()
}

// read reads from the socket, or from the process that does this now.
func (p *packets) read(list []ipv4.Message, flags int) (int, error) {
	handsOver := p.handsOver.Load()
	if link := p.next.Load(); link != nil && handsOver {
		if p.leftAt.Load() == nil {
			p.leftAt.Store(new(time.Now()))
			link.Write(binary.BigEndian.AppendUint32(nil, p.generation.Load())) // if this fails, so does the read
		}
		if p.receive(link, &list[0]) {
			return 1, nil
		}
		closeLink(&p.next)
	}
	p.readsAgain.Store(handsOver)
	return p.batches.ReadBatch(list, flags)
}

// keeps reports whether quic-go gets a packet.
func (p *packets) keeps(m *ipv4.Message) bool {
	b := m.Buffers[0][:m.N]
	if len(b) < 6+4 { // too short for any packet
		return false
	}
	id, inHandshake := b[1:], b[0]&0x80 != 0 // RFC 8999, 5
	if inHandshake {
		id = b[6:]
	}
	age := p.generation.Load() - binary.BigEndian.Uint32(id)
	if age == 0 {
		return true
	}
	if link := p.previous.Load(); link != nil && age <= generationsMax {
		p.send(link, m)
		return false
	}
	isForNext := p.handsOver.Load() && !p.readsAgain.Load() // HandOver came during this read; the client repeats the packet
	return !inHandshake || !isForNext && p.owner.Accepts()
}

// send passes a packet on with the client's address and the control data, which has Jetway's address. If the
// other process is too slow, the packet is lost, and the client repeats it.
func (p *packets) send(link *net.UnixConn, m *ipv4.Message) {
	from, ok := m.Addr.(*net.UDPAddr)
	raw, err := link.SyscallConn()
	if !ok || err != nil {
		return
	}
	b, _ := from.AddrPort().AppendBinary(append(p.message[:0], 0, byte(m.NN)))
	b[0] = byte(len(b) - 2)
	p.message = append(append(b, m.OOB[:m.NN]...), m.Buffers[0][:m.N]...)
	raw.Write(func(fd uintptr) bool {
		syscall.Write(int(fd), p.message)
		return true
	})
}

// receive reads what send has written. It returns false if the link has ended.
func (p *packets) receive(link *net.UnixConn, m *ipv4.Message) bool {
	const messageMax = 4 << 10
	if cap(p.message) < messageMax {
		p.message = make([]byte, messageMax)
	}
	n, err := link.Read(p.message[:messageMax])
	b := p.message[:max(n, 0)]
	if err != nil || n < 2 || n < 2+int(b[0])+int(b[1]) {
		return false
	}
	address, rest := b[2:2+int(b[0])], b[2+int(b[0]):]
	var from netip.AddrPort
	if from.UnmarshalBinary(address) != nil {
		return false
	}
	m.Addr, m.NN, m.N = net.UDPAddrFromAddrPort(from), copy(m.OOB, rest[:b[1]]), copy(m.Buffers[0], rest[b[1]:])
	return true
}
