package clientip

import (
	"fmt"
	"strconv"
	"strings"
)

// minBits is the shortest prefix of a trusted network. A wider one, such as 0.0.0.0/0, the halves 0.0.0.0/1 and
// 128.0.0.0/1, or 2000::/3, is a way to write "everybody". The widest network that is used internally is 240.0.0.0/4.
const minBits = 4

// ParseTrust returns a Config with the proxies of a list in the grammar of jatah.Config.TrustedProxies. The error does
// not name the setting, because its name differs between Go, a file, a variable and a flag.
func ParseTrust(list []string) (Config, error) {
	var c Config
	for _, entry := range list {
		entry = strings.TrimSpace(entry)
		hops, err := strconv.Atoi(entry)
		isNumber := err == nil
		mustStandAlone := isNumber || entry == "none"
		switch {
		case mustStandAlone && len(list) > 1:
			return Config{}, fmt.Errorf("%q cannot be part of a list: write either the addresses of all proxies, "+
				"or only their number, such as 2, or only none", entry)
		case isNumber && (hops < 1 || hops > maxHops):
			return Config{}, fmt.Errorf("%d is not a number of proxies: write 1 to %d, or none", hops, maxHops)
		case isNumber:
			c.Hops = hops
		case entry == "none":
			c.None = true
		case entry == "unix":
			c.TrustUnix = true
		default:
			networks, err := ParseNetworks(entry)
			if err != nil {
				return Config{}, fmt.Errorf("%w; give each proxy an entry of its own, or write the number of proxies, "+
					"such as 1, or none", err)
			}
			if networks[0].Bits() < minBits {
				return Config{}, fmt.Errorf("%s includes your clients, so each could choose its own address: list only "+
					"your proxies, or write their number, such as 1, if you do not know their addresses", entry)
			}
			c.TrustedProxies = append(c.TrustedProxies, networks...)
		}
	}
	return c, nil
}
