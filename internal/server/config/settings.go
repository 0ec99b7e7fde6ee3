package config

import (
	"crypto/tls"
	"fmt"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/decode"
	"github.com/jatah-io/jatah/internal/limitspec"
	"github.com/jatah-io/jatah/internal/node"
)

// Package decode explains the tags. The tag flag names a field's flag. The comments of the fields are the descriptions
// in jatah.schema.json.

// settings is the configuration file as it is written. Variables and flags overwrite its fields.
type settings struct {
	// The address of the HTTP API. Port 0 takes a free port. The default is 127.0.0.1:8080.
	HTTP string `yaml:"http" flag:"http" format:"listen" want:"an address such as 127.0.0.1:8080"`
	// A name that is unique in the cluster. The default is the host name.
	Node string `yaml:"node" flag:"node" format:"node"`
	// A directory that keeps usage and published limits over a stop of all nodes.
	StateDir string `yaml:"state_dir" flag:"state-dir" format:"state_dir"`
	// A directory of *.yaml or *.yml files, each with only the field limits.
	LimitsDir string `yaml:"limits_dir" flag:"limits-dir" format:"limits_dir"`
	// Logs denied keys, at most one line a second for each limit.
	LogDenials bool `yaml:"log_denials" flag:"log-denials"`
	// The maximum number of keys that this node owns. The default is 1048576, or no bound with max_memory.
	MaxKeys int `yaml:"max_keys" flag:"max-keys" min:"1" max:"2147483647" format:"max_keys"`
	// The maximum memory for keys, such as 512MiB. It must be at least 8MiB.
	MaxMemory memory `yaml:"max_memory" flag:"max-memory" want:"the maximum memory for keys, such as 512MiB"`
	// The decision for a new key when the node is full. The default is deny.
	Overflow string `yaml:"overflow" flag:"overflow" enum:"deny,allow" format:"overflow"`
	// The Redis port. It is off by default.
	Redis redisSettings `yaml:"redis" want:"fields, as in {bind: 127.0.0.1:6379}"`
	// Envoy's rate limit service. The port is off by default.
	Envoy envoySettings `yaml:"envoy" want:"fields, as in {bind: 127.0.0.1:8081}"`
	// A file with the tokens of callers.
	TokensFile string `yaml:"tokens_file" flag:"tokens-file" want:"the name of a file with the tokens of callers"`
	// Without tokens, opens admin calls to everybody.
	InsecureAdmin bool `yaml:"insecure_admin" flag:"insecure-admin"`
	// The maximum number of client connections, on all ports together. The default is 10000.
	MaxConnections int `yaml:"max_connections" flag:"max-connections" max:"1000000" format:"connections"`
	// The cluster. A node runs alone unless one of these fields is set.
	Cluster clusterSettings `yaml:"cluster"`
	// TLS for the HTTP API, the Redis port and the port for Envoy.
	TLS tlsSettings `yaml:"tls"`
	// The limits that this node knows by name.
	Limits []limitspec.Spec `yaml:"limits" noun:"a limit" format:"limits"`
	// Trusted proxies, and the rules of forward auth.
	Edge Edge `yaml:"edge"`
}

type redisSettings struct {
	// The address of the Redis port. Beyond loopback, it needs tokens_file.
	Bind string `yaml:"bind" flag:"redis" format:"redis"`
	// strict makes the replies of CL.THROTTLE exact. The default is auto.
	Mode string `yaml:"mode" flag:"redis-mode" enum:"auto,strict" format:"redis_mode"`
	// The address that cluster clients dial. The default is the address of the port.
	Advertise string `yaml:"advertise" flag:"redis-advertise" format:"redis_advertise"`
	// false forbids FLUSHDB and FLUSHALL. The default is true.
	Flush *bool `yaml:"flush"`
	// Spreads the keys over all nodes, as Redis Cluster does. It must be equal on all nodes, also if their port is off.
	Cluster bool `yaml:"cluster" flag:"redis-cluster"`
}

type envoySettings struct {
	// The address of the gRPC port. Beyond loopback, it needs tokens_file or client certificates.
	Bind string `yaml:"bind" flag:"envoy" format:"envoy"`
	// Files in the format of envoyproxy/ratelimit, or directories of such *.yaml or *.yml files.
	Config []string `yaml:"config" flag:"envoy-config" format:"envoy_config"`
	// If one descriptor of a call is denied, the others are not charged.
	AllOrNone bool `yaml:"all_or_none" flag:"envoy-all-or-none"`
	// Tells Envoy to add RateLimit headers to its responses.
	Headers bool `yaml:"headers" flag:"envoy-headers"`
}

// clusterSettings has no flag for a secret, because every user of the machine can read flags.
type clusterSettings struct {
	// Nodes of other clusters are ignored. The default is jatah.
	Name string `yaml:"name" flag:"cluster" format:"short_name" want:"the cluster's name, such as jatah"`
	// The address for UDP and TCP between nodes. The default is 127.0.0.1:7946.
	Bind string `yaml:"bind" flag:"bind" format:"listen" want:"an address such as 127.0.0.1:7946"`
	// The address that other nodes dial. It must lead only to this process.
	Advertise string `yaml:"advertise" flag:"advertise" format:"advertise"`
	// Other nodes: host:port, host or dns+srv://name.
	Join []string `yaml:"join" flag:"join" format:"join" want:"addresses of other nodes, such as 10.0.0.6:7946"`
	// Makes the node stateless: it dials these servers, or a TCP load balancer in front of them, and learns its limits
	// from them. It excludes bind, advertise, join and state_dir.
	Servers []string `yaml:"servers" flag:"servers" format:"join" want:"addresses of servers, such as jatah:7946"`
	// The zone or rack of this node. The backup of a key is in another zone than its owner.
	Zone string `yaml:"zone" flag:"zone" format:"short_name" want:"the zone or rack of this node, such as eu-west-1a"`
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
	// The planned number of stateful nodes. A new cluster needs more than half of them.
	Expect int `yaml:"expect" flag:"expect" max:"100000" format:"expect"`
	// Nodes without a majority wait this long before they start a new cluster. It may be never. The default is 60s.
	Grace grace `yaml:"grace" flag:"grace" want:"a duration such as 60s, or never"`
	// The largest UDP payload, in bytes. Lower it if the network's MTU is below 1448. The default is 1400.
	PacketSize int `yaml:"packet_size" flag:"packet-size" min:"1000" max:"65000" want:"a number of bytes, such as 1200"`
}

type tlsSettings struct {
	// A file with the certificate and its chain, in PEM.
	CertFile string `yaml:"cert_file" flag:"tls-cert" format:"cert_file"`
	// A file with the certificate's key, in PEM.
	KeyFile string `yaml:"key_file" flag:"tls-key" want:"the name of a file with the key of that certificate, in PEM"`
	// A file with the CAs that sign client certificates, in PEM.
	ClientCAFile string `yaml:"client_ca_file" flag:"tls-client-ca" format:"client_ca_file"`
	// With client_ca_file, request also admits clients without a certificate. The default is require.
	ClientAuth string `yaml:"client_auth" flag:"tls-client-auth" enum:"require,request"`
}

// Advice implements [decode.Adviser].
func (*settings) Advice(unknown string) string { return adviseOnSection(unknown) }

// Advice implements [decode.Adviser].
func (*clusterSettings) Advice(unknown string) string { return adviseOnSection(unknown) }

// Advice implements [decode.Adviser].
func (*redisSettings) Advice(unknown string) string { return adviseOnSection(unknown) }

// Advice implements [decode.Adviser].
func (*envoySettings) Advice(unknown string) string { return adviseOnSection(unknown) }

// Advice implements [decode.Adviser].
func (*tlsSettings) Advice(unknown string) string { return adviseOnSection(unknown) }

// config converts the settings. It leaves out the limits, the secrets and the edge, which depend on the layers.
func (s *settings) config() Config {
	return Config{
		HTTP: s.HTTP,
		Redis: Redis{
			Bind:      s.Redis.Bind,
			Advertise: s.Redis.Advertise,
			Strict:    s.Redis.Mode == "strict",
			NoFlush:   s.Redis.Flush != nil && !*s.Redis.Flush,
		},
		Envoy: Envoy{
			Bind:      s.Envoy.Bind,
			Config:    s.Envoy.Config,
			AllOrNone: s.Envoy.AllOrNone,
			Headers:   s.Envoy.Headers,
		},
		Node: node.Config{
			Node:           s.Node,
			StateDir:       s.StateDir,
			MaxKeys:        s.MaxKeys,
			MaxMemory:      int64(s.MaxMemory),
			Overflow:       s.Overflow,
			RedisCluster:   s.Redis.Cluster,
			Cluster:        s.Cluster.Name,
			Bind:           s.Cluster.Bind,
			Advertise:      s.Cluster.Advertise,
			Join:           s.Cluster.Join,
			Servers:        s.Cluster.Servers,
			Zone:           s.Cluster.Zone,
			Insecure:       s.Cluster.Insecure,
			Profile:        s.Cluster.Profile,
			SyncInterval:   s.Cluster.Sync,
			ForwardTimeout: s.Cluster.ForwardTimeout,
			Expect:         s.Cluster.Expect,
			Grace:          time.Duration(s.Cluster.Grace),
			PacketSize:     s.Cluster.PacketSize,
		},
		LimitsDir:      s.LimitsDir,
		LogDenials:     s.LogDenials,
		TLS:            s.TLS.config(),
		TokensFile:     s.TokensFile,
		InsecureAdmin:  s.InsecureAdmin,
		MaxConnections: s.MaxConnections,
	}
}

// config returns nil if the section sets nothing.
func (s tlsSettings) config() *TLS {
	if s == (tlsSettings{}) {
		return nil
	}
	t := &TLS{CertFile: s.CertFile, KeyFile: s.KeyFile, ClientCAFile: s.ClientCAFile}
	switch {
	case s.ClientAuth == "request":
		t.ClientAuth = tls.VerifyClientCertIfGiven
	case s.ClientAuth == "require", s.ClientCAFile != "":
		t.ClientAuth = RequireCertificate
	}
	return t
}

// grace is a duration, or the word never.
type grace time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (g *grace) UnmarshalText(text []byte) error {
	if string(text) == "never" {
		*g = grace(jatah.Never)
		return nil
	}
	d, err := decode.ParseDuration(string(text), time.Second)
	if err != nil {
		return fmt.Errorf("%w, or never", err)
	}
	*g = grace(d)
	return nil
}
