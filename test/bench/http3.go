//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/test/harness/framed"
)

func http3Points() (all []point) {
	for _, size := range []int{100, 100 << 10} {
		p := newPoint("t", fmt.Sprintf("HTTP/3, responses of %d B", size))
		p.Load.Path, p.Load.Length = fmt.Sprint("/b", size), size
		p.Load.Conns, p.Load.Streams, p.Load.TLS, p.Load.HTTP3, p.Lean = 32, 4, tlsKeep, true, true
		all = append(all, p)
	}
	return all
}

func (k *kind) hasHTTP3() bool { return k.config == jetwayConfig || k.Name == "caddy" }

// sessionHTTP3 is session for one connection with HTTP/3.
func (c *secureClient) sessionHTTP3(stop chan struct{}) {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		c.fail(err)
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := framed.NewHTTP3Client(ctx, &quic.Transport{Conn: socket}, c.Target.String(), clientTLS(c.Host))
	if err != nil {
		c.fail(fmt.Errorf("cannot connect: %w", err))
		return
	}
	defer conn.Close()
	request, body := framed.HTTP3Head("GET", c.Host, c.Path, "user-agent", "jetway-bench", "accept", "*/*"), pattern(c.Length)
	var streams sync.WaitGroup
	for range c.Streams {
		streams.Go(func() {
			for c.errors.Load() < errorsMax {
				switch r, err := conn.Ask(request); {
				case err != nil:
					c.fail(err)
				case r.Status != 200 || !bytes.Equal(r.Body, body):
					c.fail(fmt.Errorf("status %d with %d bytes", r.Status, len(r.Body)))
				case c.running.Load():
					c.requests.Add(1)
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	streams.Wait()
}
