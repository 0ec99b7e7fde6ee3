package nodeconfig

// Removed says what to do about each setting that no longer exists, by its path. Such a setting is an error even in the
// environment, where unknown names are ignored, because whoever sets it expects behavior that the node does not have.
var Removed = map[string]string{
	"redis.mode": "this setting was removed, because CL.THROTTLE is always exact; delete it",
	"redis.cluster": "this setting was removed, and one node holds all keys of the Redis port; " +
		"delete it, and replace cluster clients with ordinary Redis clients",
	"redis.advertise": "this setting was removed with cluster mode; " +
		"delete it, and give ordinary Redis clients the address of any node or of a load balancer",
}

// RemovedVariable returns the advice of Removed for an environment variable, or "".
func RemovedVariable(name string) string {
	for path, advice := range Removed {
		if Variable(path) == name {
			return advice
		}
	}
	return ""
}
