package envoy

import (
	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
)

// isTotal reports whether all clients share a descriptor, because Envoy's configuration supplies all its values. These
// are the default keys of the actions that read no value from the request.
func isTotal(sent *commonv3.RateLimitDescriptor) bool {
	for _, entry := range sent.GetEntries() {
		switch entry.GetKey() {
		case "generic_key", "header_match", "query_match", "source_cluster", "destination_cluster":
		default:
			return false
		}
	}
	return true
}
