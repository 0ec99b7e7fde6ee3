// Package licenses holds the licence texts of everything that the program jatah is built from.
package licenses

import _ "embed"

// Text has the licences and notices of Jatah, Go, all linked modules and the dashboard's chart library.
// The command "go generate ./..." rewrites it.
//
//go:embed licenses.txt
var Text string
