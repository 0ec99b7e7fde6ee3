//go:build bootstrap

package main

var steps = []func(){writeCode}
