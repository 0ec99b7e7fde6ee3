// Package dashboard serves a live page about a [jatah.Node] and its cluster. The page shows who is refused, the traffic
// of each limit, the members and recent events. It explains a key, and lets an admin block, raise or reset it. It loads
// nothing from other servers.
//
// # Words
//
// The page and its assets hold no data. All data is served under /v1/. A frame has the numbers of one second, and its
// scope is the node or the cluster. A history has the rates of the last five minutes.
//
// # Guarantees
//
//   - Counters are read once a second for all open pages together. This node's counters are read less often if reading
//     takes more than 50 ms.
//   - Memory is bounded: there are at most 1000 histories and 32 streams.
//   - Other members are asked only while somebody watches the cluster, and a minute longer.
//   - Names of keys, limits and members are shown as text, even if they contain markup.
//
// # No guarantees
//
//   - This package has no authentication. Protect the paths under /v1/ like the rest of the API. After a 401, the page
//     asks the user for a bearer token.
//   - The cluster's history begins when a page is opened. The node's history begins with [New].
package dashboard
