package database

import (
	"crypto/aes"
	"crypto/cipher"
	"sync"

	"jetway/internal/sharedkey"
	"jetway/internal/store"
)

// secrets encrypts records with AES-GCM. Each is bound to its kind and key, so a row cannot stand for another one.
type secrets struct {
	ciphers []cipher.AEAD // the first one encrypts

	unreadMu sync.Mutex
	unread   map[string]bool // rows that no key opens
}

// sealedMark is the first byte of an encrypted record.
const sealedMark = 1

func (s *secrets) init(keys [][]byte) error {
	s.unread = map[string]bool{}
	for _, secret := range keys {
		key, err := sharedkey.Peers.Derive(secret, "database")
		if err != nil {
			return err
		}
		block, _ := aes.NewCipher(key[:])             // the size is right
		gcm, _ := cipher.NewGCMWithRandomNonce(block) // the block is one of AES
		s.ciphers = append(s.ciphers, gcm)
	}
	return nil
}

func nameOf(r *store.Row, key []byte) string { return r.Kind + " " + string(key) }

func (s *secrets) seal(r *store.Row, key []byte) []byte {
	return s.ciphers[0].Seal([]byte{sealedMark}, nil, r.Record, []byte(nameOf(r, key)))
}

// open decrypts the record of a row, and reports whether it could.
func (s *secrets) open(r *store.Row, key []byte) bool {
	s.unreadMu.Lock()
	defer s.unreadMu.Unlock()
	name := nameOf(r, key)
	for i := 0; i < len(s.ciphers) && len(r.Record) > 0 && r.Record[0] == sealedMark; i++ {
		if plain, err := s.ciphers[i].Open(nil, nil, r.Record[1:], []byte(name)); err == nil {
			r.Record, r.IsOutdated = plain, i > 0
			delete(s.unread, name)
			return true
		}
	}
	s.unread[name] = true
	return false
}

func (s *secrets) forget() {
	s.unreadMu.Lock()
	defer s.unreadMu.Unlock()
	clear(s.unread)
}

// Unreadable returns the number of records that are encrypted with another key.
func (s *secrets) Unreadable() int {
	s.unreadMu.Lock()
	defer s.unreadMu.Unlock()
	return len(s.unread)
}
