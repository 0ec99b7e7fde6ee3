// Package faults shows how to test your own limits while the network fails. Copy faults_test.go into your project.
package faults
