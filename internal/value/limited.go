package value

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"jetway/internal/problem"
)

// This file has the values with limits that both the configuration and the settings of a tenant have.

// formatUnit is the suffix of a size. FormatSize uses the first one that divides
// the size.
type formatUnit struct {
	name string
	size int64
}

func formatUnits() []formatUnit {
	return []formatUnit{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"GB", 1e9}, {"MB", 1e6}, {"KB", 1e3}, {"B", 1}}
}

// LimitedSize is Size up to 1024TiB.
func LimitedSize(s string) (int64, error) {
	n, err := Size(s)
	if n > 1<<50 {
		return 0, problem.New("", "a size of at most 1024TiB")
	}
	return n, err
}

// FormatSize formats a size exactly, with the largest unit that divides it.
func FormatSize(n int64) string {
	for _, u := range formatUnits() {
		if n > 0 && n%u.size == 0 {
			return strconv.FormatInt(n/u.size, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10) + "B"
}

// LimitedDuration is DurationUpTo a year.
func LimitedDuration(s string) (time.Duration, error) {
	return DurationUpTo(s, 365*24*time.Hour, "365d")
}

// DurationUpTo is Duration without a sign: 0, or from 1ms to most.
func DurationUpTo(s string, most time.Duration, mostText string) (time.Duration, error) {
	d, err := Duration(s)
	switch {
	case err != nil:
		return 0, err
	case strings.ContainsAny(s, "+-"):
		return 0, problem.New("", "a duration with a unit and without a sign, such as 90s")
	case d > most:
		return 0, problem.New("", "a duration of at most "+mostText)
	case d > 0 && d < time.Millisecond:
		return 0, problem.New("", "a duration of at least 1ms")
	}
	return d, nil
}

// FormatDuration formats a duration as Go does, without parts that are zero.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Number returns a parser for whole numbers from lo to hi.
func Number(lo, hi int) func(string) (int, error) {
	return func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < lo || n > hi || strconv.Itoa(n) != s {
			return 0, problem.New("", fmt.Sprintf("a whole number from %d to %d", lo, hi))
		}
		return n, nil
	}
}

// rateMax is the highest rate. It means one request per microsecond.
const rateMax = 1e6

// Rate parses a number per second.
func Rate(s string) (float64, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || f < 0 || f > rateMax || f > 0 && f < 0.001 || strings.Trim(s, "0123456789.") != "" {
		return 0, problem.New("", "requests per second, 0 or from 0.001 to 1000000, such as 50 or 0.5")
	}
	return f, nil
}

// Network accepts a network or a single address.
func Network(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, problem.New("", "an IP address or network, such as 10.0.0.0/8")
	}
	if p.Addr().Is4In6() {
		return p, problem.New("", "the IPv4 form of this network")
	}
	if p.Masked() != p {
		return p, problem.New("", fmt.Sprintf("%s, or a longer prefix, because the address has bits outside the network", p.Masked()))
	}
	return p, nil
}

// FormatNetwork is the opposite of Network.
func FormatNetwork(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}
