package config

import (
	"fmt"

	"github.com/goccy/go-yaml/ast"
)

const (
	redisPath          = "redis"
	redisModePath      = "redis.mode"
	redisAdvertisePath = "redis.advertise"
	// redisAddressPath is the name of redisPath where the file has a section, and not only an address.
	redisAddressPath = "redis.address"
)

// Redis describes the Redis port.
type Redis struct {
	Address   string // host:port to listen on; "": the port is off
	Advertise string // host:port that cluster clients are sent to; "": Address
	Strict    bool   // the owner decides every CL.THROTTLE
}

var redisFields = []*field{
	{redisPath, "redis", word, "an address for clients of Redis, such as 127.0.0.1:6379",
		setAddress(func(c *Config) *string { return &c.Redis.Address })},
	{redisModePath, "redis-mode", word, "hybrid, or strict for exact numbers from CL.THROTTLE",
		setRedisMode},
	{redisAdvertisePath, "redis-advertise", word,
		"the address that Redis cluster clients dial, such as n1.example:6379",
		setRedisAdvertise},
}

func setRedisMode(c *Config, v []string) error {
	if v[0] != "hybrid" && v[0] != "strict" {
		return fmt.Errorf("%.40q is not a mode of the Redis port: write hybrid or strict", v[0])
	}
	c.Redis.Strict = v[0] == "strict"
	return nil
}

func setRedisAdvertise(c *Config, v []string) error {
	if host, port, err := splitAddress(v[0]); err != nil || everywhere(host) || port == 0 {
		return fmt.Errorf("clients cannot dial %q: write a host and a port, such as n1.example:6379", v[0])
	}
	c.Redis.Advertise = v[0]
	return nil
}

func isSection(n ast.Node) bool {
	_, ok := n.(ast.MapNode)
	return ok
}

func (l *loader) checkRedis() {
	address := l.cfg.Redis.Address
	for _, path := range []string{redisModePath, redisAdvertisePath} {
		if at, given := l.at[path]; given && address == "" {
			l.problem(at, path, "needs the address of the port: set address under redis, --redis or JATAH_REDIS")
		}
	}
	switch {
	case address == "" || isLoopback(address):
	case l.cfg.TokensFile == "":
		l.problem(l.at[redisPath], redisPath, "other machines can reach %s, so clients need a password: "+
			"set tokens_file with a token of the role take, or listen on 127.0.0.1", address)
	case l.cfg.TLS == nil:
		l.warn("redis without tls: clients send their tokens to %s in the clear", address)
	}
}
