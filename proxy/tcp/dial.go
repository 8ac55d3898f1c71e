package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// secondDialDelay is how long Dial waits for a connection until it tries a second
// one beside the first. If the first SYN packet was lost, the kernel repeats it
// only after a second.
const secondDialDelay = 200 * time.Millisecond

// If the host of a member is lost, these probes end the connection after 30 s. Otherwise, a request that waits for
// its response would wait until its timeout.
const probeAfter, probeEvery, probes = 10 * time.Second, 5 * time.Second, 4

// connectByNet is connect by package net.
func connectByNet(ctx context.Context, address string, slow func()) (net.Conn, error) {
	if slow != nil {
		called := make(chan struct{})
		timer := time.AfterFunc(secondDialDelay, func() { slow(); close(called) })
		defer func() {
			if !timer.Stop() {
				<-called
			}
		}()
	}
	d := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: probeAfter, Interval: probeEvery, Count: probes}}
	return d.DialContext(ctx, "tcp", address)
}

var errNoSourceAddress = errors.New("this host has no address to connect from; is IPv6 switched off?")

// connectFromHere is connect, but EADDRNOTAVAIL only means that no port is free. Linux also uses it if this host has no source
// address, which is no passing shortage. Connecting with UDP tells them apart, and sends nothing.
func connectFromHere(ctx context.Context, address string, slow func()) (net.Conn, error) {
	conn, err := connect(ctx, address, slow)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		if udp, udpErr := new(net.Dialer).DialContext(ctx, "udp", address); udpErr == nil {
			udp.Close()
		} else if errors.Is(udpErr, syscall.EADDRNOTAVAIL) {
			return nil, errNoSourceAddress
		}
	}
	return conn, err
}

// Dial opens a TCP connection. After secondDialDelay it tries a second one, and
// the first result of both counts. reserve reports whether there may be another
// connection, and release is called when there is only one again.
func Dial(ctx context.Context, address string, reserve func() bool, release func()) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var results chan result // nil: there is no second one
	conn, err := connectFromHere(ctx, address, func() {
		results = make(chan result, 1)
		go func() {
			var second result
			if reserve() {
				second.conn, second.err = connectFromHere(ctx, address, nil)
				release()
				cancel() // ends the first one
			}
			results <- second
		}()
	})
	if results == nil {
		return conn, err
	}
	cancel() // ends the second one
	second := <-results
	switch {
	case conn != nil && second.conn != nil:
		second.conn.Close()
	case second.conn != nil:
		return second.conn, nil
	case errors.Is(err, context.Canceled) && second.err != nil:
		return nil, second.err
	}
	return conn, err
}

// DialEither connects to one of two addresses of the same server. It begins with the one that worked
// last, which usesSecond remembers. The other follows if that fails, or after secondDialDelay. If both
// fail, the error is that of the first address.
func DialEither(ctx context.Context, addresses [2]string, usesSecond *atomic.Bool, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var conns [2]net.Conn
	var errs [2]error
	try := func(i int) {
		if conns[i], errs[i] = dial(ctx, addresses[i]); errs[i] == nil {
			cancel()
		}
	}
	usual, ended := 0, make(chan struct{})
	if usesSecond.Load() {
		usual = 1
	}
	other := 1 - usual
	timer := time.AfterFunc(secondDialDelay, func() {
		defer close(ended)
		try(other)
	})
	if try(usual); !timer.Stop() {
		<-ended
	} else if errs[usual] != nil {
		try(other)
	}
	switch {
	case errs[usual] == nil:
		if conns[other] != nil {
			conns[other].Close()
		}
		return conns[usual], nil
	case errs[other] == nil:
		usesSecond.Store(other == 1)
		return conns[other], nil
	}
	return nil, errs[0]
}

// DialSocket connects to a Unix socket. Its errors mean the same as those of TCP: it waits while the
// queue of the server is full, and a missing file is a refused connection.
func DialSocket(ctx context.Context, path string) (net.Conn, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, 20*time.Millisecond) {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
		switch {
		case errors.Is(err, syscall.ENOENT):
			return nil, fmt.Errorf("%w: %w", syscall.ECONNREFUSED, err)
		case !errors.Is(err, syscall.EAGAIN):
			return conn, err
		}
		time.Sleep(pause)
	}
}
