// Package cidr reads the keys that are IP addresses or networks, so that an override of a network can cover them.
package cidr

import (
	"encoding/binary"
	"net/netip"
	"strings"
)

// Network returns the network of a key that is a CIDR prefix, such as "203.0.113.0/24". It is as in [Parse].
func Network(key string) (network netip.Prefix, ok bool) {
	if !strings.Contains(key, "/") {
		return netip.Prefix{}, false
	}
	network = Parse(key)
	return network.Masked(), network.IsValid()
}

// Canonical returns the one spelling of a key that is a CIDR prefix, without host bits. Other keys stay as they are.
func Canonical(key string) string {
	if network, ok := Network(key); ok {
		return network.String()
	}
	return key
}

// Covers reports whether a key is an address or a network inside a network.
func Covers(network netip.Prefix, key string) bool {
	inner := Parse(key)
	return inner.Bits() >= network.Bits() && network.Contains(inner.Addr())
}

// Parse reads a CIDR prefix, or an address as the prefix of its full length. It keeps host bits, and turns an
// IPv4-mapped address into IPv4. For any other key, the result is not valid.
//
// It accepts what package netip does, except for zones. Every take may call it, and netip would allocate an error for
// each key that is not an address.
func Parse(key string) netip.Prefix {
	if v4, rest, ok := cutIPv4(key); ok {
		return prefixOfIPv4(v4, prefixLength(rest, 32))
	}
	high, low, rest, ok := cutIPv6(key)
	if !ok {
		return netip.Prefix{}
	}
	bits := prefixLength(rest, 128)
	if isMapped := high == 0 && low>>32 == 0xffff; isMapped && bits >= 96 {
		return prefixOfIPv4(uint32(low), bits-96)
	}
	var raw [16]byte
	binary.BigEndian.PutUint64(raw[:8], high)
	binary.BigEndian.PutUint64(raw[8:], low)
	return netip.PrefixFrom(netip.AddrFrom16(raw), bits) // not valid if bits is out of range
}

func prefixOfIPv4(addr uint32, bits int) netip.Prefix {
	var raw [4]byte
	binary.BigEndian.PutUint32(raw[:], addr)
	return netip.PrefixFrom(netip.AddrFrom4(raw), bits)
}

// prefixLength reads what follows an address: "/24", or nothing for its full length. It returns -1 for any other text.
func prefixLength(s string, full int) int {
	if s == "" {
		return full
	}
	if length, end := decimalAt(s, 1); s[0] == '/' && end == len(s) {
		return length
	}
	return -1
}

// decimalAt reads a number of up to three digits from s[i:]. It is -1 if there is none. A leading zero ends the number.
func decimalAt(s string, i int) (n, end int) {
	if i >= len(s) || s[i]-'0' > 9 {
		return -1, i
	}
	n = int(s[i] - '0')
	for end = i + 1; n != 0 && n < 100 && end < len(s) && s[end]-'0' <= 9; end++ {
		n = 10*n + int(s[end]-'0')
	}
	return n, end
}

// cutIPv4 reads the IPv4 address at the beginning of s.
func cutIPv4(s string) (addr uint32, rest string, ok bool) {
	for i, octets := 0, 1; ; octets++ {
		octet, end := decimalAt(s, i)
		if octet < 0 || octet > 255 {
			return 0, "", false
		}
		addr = addr<<8 | uint32(octet)
		if octets == 4 {
			return addr, s[end:], true
		}
		if end == len(s) || s[end] != '.' {
			return 0, "", false
		}
		i = end + 1
	}
}

const notHex = 0xff

// hexDigits has the value of each byte as a hexadecimal digit, or notHex.
var hexDigits = func() (values [256]byte) {
	for c := range values {
		values[c] = notHex
	}
	for value := range byte(16) {
		values["0123456789abcdef"[value]] = value
		values["0123456789ABCDEF"[value]] = value
	}
	return values
}()

// cutIPv6 reads the IPv6 address at the beginning of s, and returns its two halves.
func cutIPv6(s string) (high, low uint64, rest string, ok bool) {
	// Each group is shifted into high and low. At "::", those read so far move to their place in the head.
	var headHigh, headLow uint64
	i, groups, gap := 0, 0, -1 // gap is the number of groups before the "::"
	if strings.HasPrefix(s, "::") {
		i, gap = 2, 0
	}
	for {
		start, group := i, uint64(0)
		if len(s)-i >= 4 { // most groups have four digits, and reading them at once is much faster
			four := s[i : i+4]
			a, b, c, d := hexDigits[four[0]], hexDigits[four[1]], hexDigits[four[2]], hexDigits[four[3]]
			if a|b|c|d != notHex {
				group, i = uint64(a<<4|b)<<8|uint64(c<<4|d), i+4
			}
		}
		for ; i < len(s) && hexDigits[s[i]] != notHex; i++ {
			group = group<<4 | uint64(hexDigits[s[i]])
		}
		if i == start && gap == groups { // the address ends in "::"
			break
		}
		if i == start || i-start > 4 || groups == 8 {
			return 0, 0, "", false
		}
		if i < len(s) && s[i] == '.' { // the last two groups are written as in IPv4
			v4, after, ok := cutIPv4(s[start:])
			if !ok {
				return 0, 0, "", false
			}
			high, low = high<<32|low>>32, low<<32|uint64(v4)
			i, groups = len(s)-len(after), groups+2
			break
		}
		high, low = high<<16|low>>48, low<<16|group
		groups++
		if i == len(s) || s[i] != ':' {
			break
		}
		if i++; gap < 0 && i < len(s) && s[i] == ':' {
			headHigh, headLow = shiftLeft(high, low, uint(128-16*groups))
			high, low = 0, 0
			i, gap = i+1, groups
		}
	}
	if gap < 0 {
		return high, low, s[i:], groups == 8
	}
	return headHigh | high, headLow | low, s[i:], groups < 8
}

// shiftLeft shifts a number of 128 bits.
func shiftLeft(high, low uint64, n uint) (uint64, uint64) {
	if n >= 64 {
		return low << (n - 64), 0
	}
	return high<<n | low>>(64-n), low << n
}
