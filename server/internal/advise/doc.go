// Package advise proposes a rate limit from an access log, and replays the log against limits.
//
// A user is the set of requests with one key. A user's rate is the number of requests in the busiest 60 seconds, and
// the peak is that of the busiest second. The proposal ignores outliers and fits the remaining, normal users.
//
// # Guarantees
//
//   - The replay decides every request with package bucket, and its counts are exact for any number of users.
//   - The log is read once. A temporary file stores about 40 bytes per request.
//   - Memory holds a bounded number of users at a time, plus 16 bytes for each 32 KiB of the temporary file.
//
// # Not guaranteed
//
//   - Percentiles above 1000 are rounded up to three digits, and the accounts of a key are counted only up to 100.
//   - Outliers are classified by heuristics.
//   - The replay models one node and a cost of one token per request. A denied client would behave differently.
package advise
