package htpasswd

import (
	"bytes"
	"crypto/md5"
	"hash"
)

// This file has the two families of crypt(3) that Go's libraries lack.

// md5Crypt returns the last part of a hash that begins with magic.
func md5Crypt(magic string, password, salt []byte) string {
	h := md5.New()
	parts := [][]byte{password, []byte(magic), salt, fill(sumOf(h, password, salt, password), len(password))}
	for n := len(password); n > 0; n >>= 1 {
		parts = append(parts, [2][]byte{password[:1], {0}}[n&1])
	}
	return encode(stretch(h, sumOf(h, parts...), password, salt, 1000), []int{0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11})
}

// shaCrypt returns the last part of a hash that begins with $5$ or $6$.
func shaCrypt(newHash func() hash.Hash, password, salt []byte, rounds int) string {
	h := newHash()
	other := sumOf(h, password, salt, password)
	parts := [][]byte{password, salt, fill(other, len(password))}
	for n := len(password); n > 0; n >>= 1 {
		parts = append(parts, [2][]byte{password, other}[n&1])
	}
	sum := sumOf(h, parts...)
	password = fill(sumOf(h, bytes.Repeat(password, len(password))), len(password))
	salt = fill(sumOf(h, bytes.Repeat(salt, 16+int(sum[0]))), len(salt))
	// Each group has one byte of each third. Which comes first turns to the left for SHA-512, and to the right for SHA-256.
	third, turn, order, last := h.Size()/3, 1, []int{}, []int{63}
	if h.Size() == 32 {
		turn, last = 2, []int{31, 30}
	}
	for i := range third {
		for k := range 3 {
			order = append(order, i+(i*turn+k)%3*third)
		}
	}
	return encode(stretch(h, sum, password, salt, rounds), append(order, last...))
}

// stretch is the slow part, which both families share.
func stretch(h hash.Hash, sum, password, salt []byte, rounds int) []byte {
	for i := range rounds {
		ends := [2][]byte{sum, password}
		h.Reset()
		h.Write(ends[i&1])
		if i%3 != 0 {
			h.Write(salt)
		}
		if i%7 != 0 {
			h.Write(password)
		}
		h.Write(ends[1-i&1])
		sum = h.Sum(sum[:0])
	}
	return sum
}

func sumOf(h hash.Hash, parts ...[]byte) []byte {
	h.Reset()
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(nil)
}

// fill repeats b up to n bytes.
func fill(b []byte, n int) []byte { return bytes.Repeat(b, n/len(b)+1)[:n] }

// encode writes the bytes of sum in this order, in groups of three, and the lowest bits of a group first.
func encode(sum []byte, order []int) string {
	const digits = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	var text []byte
	for len(order) > 0 {
		n, group := min(len(order), 3), 0
		for _, i := range order[:n] {
			group = group<<8 | int(sum[i])
		}
		for range n + 1 {
			text, group = append(text, digits[group&63]), group>>6
		}
		order = order[n:]
	}
	return string(text)
}
