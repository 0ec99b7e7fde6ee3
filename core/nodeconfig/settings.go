// Package nodeconfig defines the settings that the server and an embedded node have in common, so that "jatah serve"
// and jatah.ConfigFromEnv read them alike. The root package imports it, so it must not import a YAML parser.
//
// Package decode explains the tags. The tag flag names the server's flag. The comments of the fields are the
// descriptions in jatah.schema.json.
package nodeconfig

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/clientip"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/model"
)

// DefaultBind is the address of a stateful node if any other field of [Cluster] is set.
const DefaultBind = "127.0.0.1:7946"

// General has the settings at the top level of the configuration.
type General struct {
	// A name that is unique in the cluster. The default is the host name.
	Node string `yaml:"node" flag:"node" format:"node"`
	// A directory that keeps usage, overrides and published limits over a stop of all nodes, or none. A server's default
	// is $STATE_DIRECTORY, or else jatah/PORT in the user's state directory.
	StateDir string `yaml:"state_dir" flag:"state-dir" format:"state_dir"`
	// Logs each denied key once a minute, with the number of its denials.
	LogDenials bool `yaml:"log_denials" flag:"log-denials"`
	// Logs each key in use once a minute, with its tokens.
	LogUsage bool `yaml:"log_usage" flag:"log-usage"`
	// The maximum number of keys that this node owns. The default is 1200000, or no bound with max_memory.
	MaxKeys int `yaml:"max_keys" flag:"max-keys" min:"1" max:"2147483647" format:"max_keys"`
	// The maximum memory for keys, such as 512MiB. It must be at least 8MiB. The default is 448MiB, or more with a
	// higher max_keys. Without max_keys, it shrinks to fit a container below 710MiB.
	MaxMemory memory `yaml:"max_memory" flag:"max-memory" want:"the maximum memory for keys, such as 512MiB"`
	// The decision for a new key when the node is full. The default is deny.
	Overflow string `yaml:"overflow" flag:"overflow" enum:"deny,allow" format:"overflow"`
	// The proxies in front of the node: addresses, networks, loopback and private, or else their number, or none. Forward
	// auth needs addresses, and only these may use it.
	TrustedProxies proxies `yaml:"trusted_proxies,single,digits" format:"proxies"`
	// The header in which the proxies send the client's address. The default is X-Forwarded-For.
	ClientHeader string `yaml:"client_header" format:"header" want:"a header such as X-Forwarded-For"`
	// The bits of an IPv6 address that identify a client. The default is 64.
	IPv6Prefix int `yaml:"ipv6_prefix" min:"1" max:"128" want:"how many bits of an IPv6 address count, such as 64"`
}

// Cluster is the section cluster. It has no flag for a secret, because every user of the machine can read flags.
type Cluster struct {
	// Nodes of other clusters are ignored. The default is jatah.
	Name string `yaml:"name" flag:"cluster" format:"short_name" want:"the cluster's name, such as jatah"`
	// The address for UDP and TCP between nodes. The default is 127.0.0.1:7946.
	Bind string `yaml:"bind" flag:"bind" format:"listen" want:"an address such as 127.0.0.1:7946"`
	// The address that other nodes dial. It must lead only to this process.
	Advertise string `yaml:"advertise" flag:"advertise" format:"advertise"`
	// Other nodes: host:port, host or dns+srv://name.
	Join []string `yaml:"join" flag:"join" format:"join" want:"addresses of other nodes, such as 10.0.0.6:7946"`
	// Makes the node an instance or a sidecar: it dials these servers, or a TCP load balancer in front of them, and
	// learns its limits from them. It excludes bind, advertise, join and state_dir.
	Servers []string `yaml:"servers" flag:"servers" format:"join" want:"addresses of servers, such as jatah:7946"`
	// The zone or rack of this node. The backup of a key is in another zone than its owner.
	Zone string `yaml:"zone" flag:"zone" format:"zone" want:"the zone or rack of this node, such as eu-west-1a"`
	// A secret from "jatah secret new", or a list of up to 8. The first encrypts, and all decrypt.
	Secret keyring `yaml:"secret,single,secret" want:"secrets, each 16, 24 or 32 bytes in base64"`
	// A file with up to 8 secrets, one a line.
	SecretFile string `yaml:"secret_file" flag:"secret-file" format:"secret_file"`
	// Allows a cluster beyond loopback without a secret.
	Insecure bool `yaml:"insecure" flag:"insecure"`
	// Use wan on all nodes if a round trip between them exceeds 10 ms. The default is lan, or local on loopback.
	Profile string `yaml:"profile" flag:"profile" enum:"local,lan,wan"`
	// The time between reports to owners. It must be equal on all nodes. The default is 100ms.
	Sync time.Duration `yaml:"sync_interval" flag:"sync-interval" min:"10ms" max:"1m" want:"a duration such as 100ms"`
	// The minimum timeout for a request that is forwarded to its owner. It grows with the round trip, as far as the
	// profile allows. The default is 50ms.
	ForwardTimeout time.Duration `yaml:"forward_timeout" flag:"forward-timeout" min:"1ms" format:"forward_timeout"`
	// The planned number of peers or servers. A new cluster needs more than half of them.
	Expect int `yaml:"expect" flag:"expect" max:"100000" format:"expect"`
	// Nodes without a majority wait this long before they start a new cluster. It may be never. The default is 60s.
	Grace grace `yaml:"grace" flag:"grace" want:"a duration such as 60s, or never"`
	// The largest UDP payload, in bytes. Lower it if the network's MTU is below 1448. The default is 1400.
	PacketSize int `yaml:"packet_size" flag:"packet-size" min:"1000" max:"65000" want:"a number of bytes, such as 1200"`
}

// Config converts the settings. It leaves out the secrets, which may be in a file.
func Config(g General, c Cluster) core.Config {
	if strings.EqualFold(g.StateDir, "none") {
		g.StateDir = ""
	}
	return core.Config{
		Node:           g.Node,
		StateDir:       g.StateDir,
		LogDenials:     g.LogDenials,
		LogUsage:       g.LogUsage,
		MaxKeys:        g.MaxKeys,
		MaxMemory:      int64(g.MaxMemory),
		Overflow:       model.Overflow(g.Overflow),
		TrustedProxies: g.TrustedProxies,
		ClientHeader:   g.ClientHeader,
		IPv6Prefix:     g.IPv6Prefix,
		Cluster:        c.Name,
		Bind:           c.Bind,
		Advertise:      c.Advertise,
		Join:           c.Join,
		Servers:        c.Servers,
		Zone:           c.Zone,
		Insecure:       c.Insecure,
		Profile:        c.Profile,
		SyncInterval:   c.Sync,
		ForwardTimeout: c.ForwardTimeout,
		Expect:         c.Expect,
		Grace:          time.Duration(c.Grace),
		PacketSize:     c.PacketSize,
	}
}

// Formats returns what the tags format refer to: checks, and descriptions that are too long for a tag.
func Formats() map[string]decode.Format {
	return map[string]decode.Format{
		"listen":     {Check: CheckListen},
		"short_name": {Check: checkName(64)},
		"zone":       {Check: checkName(core.MaxZone)},
		"node":       {Check: checkName(128), Want: "a name that no other node of the cluster has, such as n1"},
		"state_dir":  {Check: checkStateDir, Want: "a directory that keeps usage, such as /var/lib/jatah, or none"},
		"max_keys":   {Want: "the maximum number of keys that this node owns, such as 1000000"},
		"header":     {Check: userinput.CheckHeader, Want: "the name of a header, such as X-Api-Key"},
		"overflow":   {Want: "the decision for a new key when memory is full: deny or allow"},

		"proxies": {Want: "the addresses of your proxies, such as 10.0.1.0/24 or loopback, or their number, or none"},

		"forward_timeout": {Want: "a duration such as 50ms"},

		"join":   {Check: checkJoin},
		"expect": {Want: "the number of peers or servers the cluster is meant to have, such as 3"},
		"advertise": {Check: checkAdvertise,
			Want: "the address at which the others reach this node, such as 10.0.0.5:7946"},
		"secret_file": {
			Want: "the name of a file with a secret in base64 on each line: the first is used, all are accepted"},
	}
}

// checkStateDir rejects the words that users try in place of none. They would name a directory.
func checkStateDir(dir string) error {
	switch strings.ToLower(dir) {
	case "off", "no":
		return fmt.Errorf("%q would be a directory: write none to save nothing, or ./%s for that directory", dir, dir)
	}
	return nil
}

// checkName accepts only the names of nodes and clusters that the protocol allows.
func checkName(maxBytes int) func(string) error {
	invisible := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
	return func(name string) error {
		if name == "" || len(name) > maxBytes || strings.ContainsFunc(name, invisible) {
			return fmt.Errorf("%.40q is not a valid name: write 1 to %d bytes without spaces", name, maxBytes)
		}
		return nil
	}
}

// proxies is a list in the grammar of [clientip.ParseTrust].
type proxies []string

// UnmarshalList implements [decode.ListUnmarshaler].
func (p *proxies) UnmarshalList(texts []string) error {
	if _, err := clientip.ParseTrust(texts); err != nil {
		return err
	}
	*p = texts
	return nil
}

// grace is a duration, or the word never.
type grace time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (g *grace) UnmarshalText(text []byte) error {
	if string(text) == "never" {
		*g = grace(bucket.Never)
		return nil
	}
	d, err := decode.ParseDuration(string(text), time.Second)
	if err != nil {
		return fmt.Errorf("%w, or never", err)
	}
	*g = grace(d)
	return nil
}
