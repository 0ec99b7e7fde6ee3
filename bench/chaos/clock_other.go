//go:build !(linux && amd64)

package chaos

import "context"

const canStep = false

func (b *injector) clock(context.Context, *node, Step) error { return nil }
