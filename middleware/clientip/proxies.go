package clientip

import (
	"net/netip"

	"github.com/jatah-io/jatah/internal/web"
)

// ParseProxies parses a list of proxies for [Config.TrustedProxies]. Each entry is one of these:
//
//   - a network, such as "10.0.0.0/8", or a single address;
//   - "loopback", for 127.0.0.0/8 and ::1;
//   - "private", for 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 and fc00::/7.
//
// IPv4-mapped addresses become IPv4. For an invalid entry, the error names the entry and wraps [ErrConfig].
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
