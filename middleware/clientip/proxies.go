package clientip

import (
	"net/netip"

	"github.com/jatah-io/jatah/internal/web"
)

// ParseProxies parses entries for [Config.TrustedProxies]: networks, single addresses, "loopback" (127.0.0.0/8, ::1)
// and "private" (10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, fc00::/7). IPv4-mapped addresses become IPv4. Errors wrap
// ErrConfig and name the entry.
func ParseProxies(list []string) ([]netip.Prefix, error) {
	proxies, err := web.ParseNetworks(list...)
	if err != nil {
		return nil, &proxyError{err}
	}
	return proxies, nil
}

// proxyError describes an invalid entry in the trusted proxies. It wraps ErrConfig.
type proxyError struct{ reason error }

func (e *proxyError) Error() string { return ErrConfig.Error() + ": " + e.Message() }

func (e *proxyError) Unwrap() error { return ErrConfig }

// Message returns the text for operators, without the name of the package.
func (e *proxyError) Message() string { return "trusted proxy " + e.reason.Error() }
