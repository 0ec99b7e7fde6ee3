//go:build !unix

package cli

import "os"

func ownAs(*os.File, string) error { return nil }
