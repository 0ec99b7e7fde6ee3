// Package dashboard serves a live web page for a [jatah.Node] and its cluster. The page shows the most denied keys, the
// traffic of each limit, the members and recent events. It explains a key, and lets an admin block, raise or reset it.
// It loads nothing from other servers, and never renders names as markup.
//
// The package does no authentication. The page and its assets hold no data; all data is served under /v1/, so protect
// those paths like the rest of the API. After a 401, the page prompts for a bearer token.
//
// Statistics are sampled once a second for all open pages together, and less often if a sample takes more than 50 ms.
// The node's five-minute history begins with [New]. The cluster's history is the sum of those of its members, so call
// New on each. Other members are queried only while a page shows the cluster, and for a minute afterwards.
// Memory is bounded by at most 1000 histories and 32 streams.
package dashboard
