package standby

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"jetway/internal/sharedkey"
)

// errUntrusted means that the certificate of the other side does not belong to
// any of our keys.
var errUntrusted = errors.New("cannot authenticate the peer (check standby.key_file or standby.tls on both)")

// newPeerTLS returns how peers authenticate each other, for both sides of a
// connection: with TLS 1.3, and a shared secret or certificates on both sides.
func newPeerTLS(cfg *Config) (*tls.Config, error) {
	if cfg.KeyFile == "" {
		return tlsFromFiles(&tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{sharedkey.Peers.Protocol()}, SessionTicketsDisabled: true}, cfg.TLS)
	}
	secrets, err := sharedkey.Peers.Read(cfg.KeyFile, "standby.key_file")
	if err != nil {
		return nil, err
	}
	return sharedkey.Peers.TLS(secrets)
}

// handshakeError blames the keys only if the other side has said something.
func handshakeError(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	if e, is := errors.AsType[net.Error](err); is && e.Timeout() {
		return fmt.Errorf("the handshake has got no answer (the peer hangs, or the network drops large packets): %w", err)
	}
	return fmt.Errorf("%w: %w", errUntrusted, err)
}
