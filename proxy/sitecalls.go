package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"jetway/internal/outbound"
)

// A call is a connection of site_link that carries no HTTP, but a message of one load balancer to another.

// callName is the TLS server name of a call.
const callName = "call.jetway.invalid"

// OnSiteCall sets the function that serves a call. The connection closes when it returns. Call it before Run.
func (s *Server) OnSiteCall(serve func(net.Conn)) { s.onSiteCall = serve }

// CallSite opens a call to the load balancer with this address of site_link.
func (s *Server) CallSite(ctx context.Context, address string) (*tls.Conn, error) {
	link := s.activeConfig.Load().SiteLink
	if link == nil {
		return nil, errors.New("there is no site_link")
	}
	cfg, err := siteTLS(link.KeyFile)
	if err != nil {
		return nil, err
	}
	cfg.ServerName = callName
	socket, err := outbound.Dial(0)(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if tcp, ok := socket.(*net.TCPConn); ok { // otherwise the system goes on sending calls that were given up, and they fill a narrow link
		tcp.SetLinger(0)
	}
	conn := tls.Client(socket, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		socket.Close()
		return nil, err
	}
	return conn, nil
}
