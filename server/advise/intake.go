package advise

import (
	"crypto/sha256"
	"encoding/hex"
	"hash/fnv"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/middleware/clientip"
	"github.com/jatah-io/jatah/server/advise/accesslog"
)

// keylessPrefix marks the key of requests that count by address because they lack the chosen key.
const keylessPrefix = "address "

// fewProxies is the most private addresses that look like proxies. More look like clients in a private network.
const fewProxies = 16

// cdnNetworks are some of the published networks of Cloudflare and Fastly. They serve only for a warning.
var cdnNetworks = []netip.Prefix{
	netip.MustParsePrefix("104.16.0.0/13"), netip.MustParsePrefix("108.162.192.0/18"),
	netip.MustParsePrefix("141.101.64.0/18"), netip.MustParsePrefix("162.158.0.0/15"),
	netip.MustParsePrefix("172.64.0.0/13"), netip.MustParsePrefix("173.245.48.0/20"),
	netip.MustParsePrefix("2400:cb00::/32"), netip.MustParsePrefix("2a06:98c0::/29"),
	netip.MustParsePrefix("151.101.0.0/16"), netip.MustParsePrefix("157.52.64.0/18"),
	netip.MustParsePrefix("167.82.0.0/17"), netip.MustParsePrefix("140.248.64.0/18"),
}

// intake turns the entries of a log into events, and counts what the warnings need.
type intake struct {
	Options
	spool    *spool
	resolver *clientip.Resolver
	event    event // reused

	from, to time.Time
	requests int64
	keyless  int64
	coarse   int64 // requests with a time in whole seconds

	// Of the requests that count by address:
	byAddress, forwarded, private, cdn int64
	privateAddresses                   []netip.Addr // up to fewProxies+1
}

func (in *intake) add(entry *accesslog.Entry) error {
	if !strings.HasPrefix(entry.Path, in.Path) {
		return nil
	}
	if in.requests == 0 {
		in.from = entry.Time
	}
	in.to = entry.Time
	in.requests++
	if entry.Coarse {
		in.coarse++
	}

	// A log shows the name that a client has claimed, also if the password was wrong.
	account := entry.Account
	if entry.Status == http.StatusUnauthorized {
		account = ""
	}
	e := &in.event
	e.at = entry.Time.UnixNano()
	e.key = append(e.key[:0], shorten(in.keyOf(entry, account))...)
	e.account = hashAccount(account)
	e.failed = e.failed[:0]
	if isClientError(entry.Status) {
		e.failed = append(e.failed, shorten(entry.Path)...)
	}
	return in.spool.add(in.spool.partOf(e.key), e)
}

// isClientError leaves out 429, which says only that the site has a limit already, and 499, nginx's closed connection.
func isClientError(status int) bool {
	return status/100 == 4 && status != http.StatusTooManyRequests && status != 499
}

func (in *intake) keyOf(entry *accesslog.Entry, account string) string {
	key := entry.Field
	switch in.Key {
	case ByAddress:
		return in.addressKey(entry)
	case ByAccount:
		key = account
	}
	if key != "" {
		return key
	}
	in.keyless++
	return keylessPrefix + in.addressKey(entry)
}

// addressKey returns the key that the middleware gives the address. It also counts the signs of a proxy.
func (in *intake) addressKey(entry *accesslog.Entry) string {
	in.byAddress++
	if entry.Forwarded != "" && !strings.Contains(entry.Forwarded, entry.Address) {
		in.forwarded++
	}
	address, err := netip.ParseAddr(entry.Address)
	if err != nil {
		return entry.Address // Apache may log host names
	}
	address = address.Unmap()
	switch {
	case address.IsPrivate() || address.IsLoopback():
		in.private++
		if len(in.privateAddresses) <= fewProxies && !slices.Contains(in.privateAddresses, address) {
			in.privateAddresses = append(in.privateAddresses, address)
		}
	case slices.ContainsFunc(cdnNetworks, func(p netip.Prefix) bool { return p.Contains(address) }):
		in.cdn++
	}
	return in.resolver.Key(address)
}

// shorten truncates a text to maxText bytes, ending it with a hash that keeps different texts distinct.
func shorten(text string) string {
	if len(text) <= maxText {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	end := "..." + hex.EncodeToString(sum[:8])
	return text[:maxText-len(end)] + end
}

func hashAccount(account string) uint32 {
	if account == "" {
		return 0
	}
	h := fnv.New32a()
	h.Write([]byte(account))
	return max(h.Sum32(), 1)
}
