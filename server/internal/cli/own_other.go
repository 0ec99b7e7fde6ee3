//go:build !unix

package cli

import "os"

func ownAs(*os.File, os.FileInfo) error { return nil }

func becomeServiceUser(string) (bool, error) { return false, nil }
