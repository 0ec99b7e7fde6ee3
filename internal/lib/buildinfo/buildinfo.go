// Package buildinfo finds the version of Jatah that a program was built with.
package buildinfo

import "runtime/debug"

const module = "github.com/jatah-io/jatah"

// UnknownVersion is what the server shows as its version if its build has not recorded one.
const UnknownVersion = "devel"

// Version returns the version of Jatah's module, whether the program is Jatah's own or embeds it. Between
// releases, Go derives it from the commit's time and hash. The result is "" if the build has not recorded one, as when
// go.mod replaces the module by a directory.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return versionIn(info)
}

func versionIn(info *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		// The program with the Envoy port is built in a nested module, from the same commit.
		if m.Path != module && m.Path != module+"/server/envoy" {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "(devel)" {
			return m.Version
		}
	}
	return ""
}
