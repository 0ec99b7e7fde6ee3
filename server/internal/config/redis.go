package config

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/node/nodeconfig"
)

// Redis describes the Redis port.
type Redis struct {
	Bind      string // host:port to listen on; "": the port is off
	Advertise string // host:port that cluster clients are sent to; "": Bind
	NoFlush   bool   // forbids FLUSHDB and FLUSHALL
}

func checkRedisAdvertise(s string) error {
	host, port, err := nodeconfig.SplitAddress(s)
	if err != nil || nodeconfig.IsWildcard(host) || port == 0 {
		return fmt.Errorf("clients cannot dial %q: write a host and a port, such as n1.example:6379", s)
	}
	return nil
}

func (l *loader) checkRedis() {
	address := l.cfg.Redis.Bind
	switch {
	case address == "" || isLoopback(address):
	case l.cfg.TokensFile == "":
		l.problem(l.at[redisBindPath], redisBindPath, "other machines can reach %s, so clients need a password: "+
			"set tokens_file with a token of the role take, or listen on 127.0.0.1", address)
	case l.cfg.TLS == nil:
		l.warn("redis without tls: clients send their tokens to %s in the clear", address)
	}
}
