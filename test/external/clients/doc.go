// Package clients has only tests. TestScenarios checks our own clients; run it with ".ci/run tools clients".
// TestJava checks a client generated from openapi.yaml; run it with ".ci/run java".
package clients
