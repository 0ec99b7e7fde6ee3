// Package advise proposes a rate limit from an access log, and replays the log against limits.
//
// A user is all requests with one key. A user's rate is the number of requests in the busiest 60 seconds, and the peak
// is that of the busiest second. Outliers are left out of the proposal. The other users are normal.
//
// # Guarantees
//
//   - The replay decides every request with package bucket. Its counts are exact for any number of users.
//   - The log is read once. A temporary file keeps about 40 bytes of each request.
//   - Memory holds a bounded number of users at a time, and 16 bytes for each 32 KiB of the temporary file.
//
// # No guarantees
//
//   - Percentiles above 1000 are rounded up to three digits. The accounts of a key are counted up to 100.
//   - The kinds of outliers are rules of thumb.
//   - The replay is that of one node, and each request costs one token. A refused client would behave differently.
package advise
