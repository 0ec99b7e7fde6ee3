//go:build !(linux && amd64)

package main

import "context"

const canStep = false

func (b *injector) clock(context.Context, *node, Step) error { return nil }
