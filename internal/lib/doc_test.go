// Package lib_test has the tests of the smallest libraries, so that go test links one program for all of them.
package lib_test
