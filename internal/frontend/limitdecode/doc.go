// Package limitdecode reads limits from YAML files and JSON bodies. So both have the same fields, values and messages.
//
// [Spec] is a limit as it is written, and package decode fills it. A limit that has been read without an error is
// valid by itself, but its parent may not exist.
package limitdecode
