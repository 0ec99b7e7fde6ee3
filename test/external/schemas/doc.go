// Package schemas checks the HTTP API against openapi.yaml, and configurations against the JSON schemas. It is a
// separate module, so that adding Jatah to a service does not upgrade the service's own validators.
//
// The cases are in the tests of httpapi and server/internal/config. This package runs those tests and validates what
// they record. The cache of "go test" does not see their sources, so turn it off:
//
//	go -C test/external/schemas test -count=1
//
// If JATAH_TEST_RECORDINGS names a directory, the recordings in it are validated instead. CI uses that for the
// exchanges of fuzzing and of larger test sizes.
package schemas
