//go:build !bootstrap

package main

var steps = []func(){writeCode, writeOpenAPI, writeReference, writeSchemas, writeLicenses}
