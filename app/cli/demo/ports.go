package demo

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"syscall"
)

const loopback = "127.0.0.1"

// claimHost is an address that only Linux has. The demo that has a UDP port
// open at this address owns the port with the same number on loopback, also
// while no process listens on it. Otherwise, two demos that start at the same
// time could take each other's ports.
const claimHost = "127.0.0.3"

// ports finds free ports and keeps them open until their process starts.
type ports struct {
	held   map[int][]io.Closer
	used   map[int]bool // taken before; never chosen again
	claims []io.Closer  // open until the demo ends
}

func newPorts() *ports {
	return &ports{held: make(map[int][]io.Closer), used: make(map[int]bool)}
}

// reserve returns the usual port, or the next one that is free for TCP and UDP.
func (p *ports) reserve(usual int) (int, error) {
	const tries = 1000
	for port := usual; port < usual+tries && port <= 65535; port++ {
		if p.used[port] {
			continue
		}
		// The claim comes first: while this demo tried the port, the process of another one could not listen on it.
		claim, err := net.ListenPacket("udp", net.JoinHostPort(claimHost, strconv.Itoa(port)))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err == nil {
			p.claims = append(p.claims, claim)
		}
		address := net.JoinHostPort(loopback, strconv.Itoa(port))
		tcp, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		udp, err := net.ListenPacket("udp", address)
		if err != nil {
			tcp.Close()
			continue
		}
		p.used[port] = true
		p.held[port] = []io.Closer{tcp, udp}
		return port, nil
	}
	return 0, fmt.Errorf("no free port on %s from %d to %d", loopback, usual, usual+tries)
}

// reserveAll sets each variable to its usual port or another free one.
func (p *ports) reserveAll(usual map[*int]int) error {
	for v, port := range usual {
		got, err := p.reserve(port)
		if err != nil {
			return err
		}
		*v = got
	}
	return nil
}

// release frees ports for the process that is about to listen on them.
func (p *ports) release(list ...int) {
	for _, port := range list {
		for _, c := range p.held[port] {
			c.Close()
		}
		delete(p.held, port)
	}
}

// releaseAll gives up all ports at the end of the demo.
func (p *ports) releaseAll() {
	for _, c := range p.claims {
		c.Close()
	}
	for port := range p.held {
		p.release(port)
	}
}
