package config

// Redis describes the Redis port.
type Redis struct {
	Bind    string // host:port to listen on; "": the port is off
	NoFlush bool   // forbids FLUSHDB and FLUSHALL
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
