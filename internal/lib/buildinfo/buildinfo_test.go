package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestTheVersionIsJatahsAndNotTheApplications(t *testing.T) {
	embedding := func(jatah debug.Module) debug.BuildInfo {
		jatah.Path = module
		other := debug.Module{Path: module + "/contrib/otel", Version: "v9.0.0"}
		return debug.BuildInfo{Main: debug.Module{Path: "shop", Version: "v7.0.0"}, Deps: []*debug.Module{&other, &jatah}}
	}
	for name, c := range map[string]struct {
		info debug.BuildInfo
		want string
	}{
		"server": {debug.BuildInfo{Main: debug.Module{Path: module, Version: "v0.1.0"}}, "v0.1.0"},
		"with Envoy": {
			debug.BuildInfo{Main: debug.Module{Path: module + "/server/envoy", Version: "v0.0.0-1"}}, "v0.0.0-1",
		},
		"without Git": {debug.BuildInfo{Main: debug.Module{Path: module, Version: "(devel)"}}, ""},
		"embedded":    {embedding(debug.Module{Version: "v0.1.0"}), "v0.1.0"},
		"fork":        {embedding(debug.Module{Version: "v0.1.0", Replace: &debug.Module{Version: "v0.1.1"}}), "v0.1.1"},
		"directory":   {embedding(debug.Module{Version: "v0.0.0", Replace: &debug.Module{Version: "(devel)"}}), ""},
	} {
		if got := versionIn(&c.info); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
