package nodeconfig

// Removed says what to do about each setting that no longer exists, by its path. Such a setting is an error even in the
// environment, where unknown names are ignored, because whoever sets it expects behavior that the node does not have.
var Removed = map[string]string{
	"redis":           noRedisPort,
	"redis.bind":      noRedisPort,
	"redis.flush":     noRedisPort,
	"redis.mode":      noRedisPort,
	"redis.cluster":   noRedisPort,
	"redis.advertise": noRedisPort,
}

const noRedisPort = "the Redis port was removed, so delete this setting; instead, embed the library, " +
	"call the HTTP API through a client, or use a proxy: see docs/how-to/replace-your-limiter.md#move-from-redis"

// RemovedVariable returns the advice of Removed for an environment variable, or "".
func RemovedVariable(name string) string {
	for path, advice := range Removed {
		if Variable(path) == name {
			return advice
		}
	}
	return ""
}
