package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestRedisPort(t *testing.T) {
	for file, want := range map[string]string{
		"redis: {bind: 127.0.0.1:6379}":                "{127.0.0.1:6379 false} <nil>",
		"redis:\n  bind: localhost:1":                  "{localhost:1 false} <nil>",
		"redis: {bind: 0.0.0.0:6379}\ntokens_file: t":  "{0.0.0.0:6379 false} <nil>",
		"redis: {bind: 0.0.0.0:6379}":                  "set tokens_file",
		"redis: {bind: ':6379'}\ninsecure_admin: true": "set tokens_file",
		"redis: {bind: 127.0.0.1:8080}":                "needs the same port as http",
		"redis: {bind: redis://127.0.0.1:6379}":        "is not host:port",
		"redis: localhost:1":                           "{bind: ",
		"redis: {flush: false}":                        "needs the address of the port",
		"redis: {bnid: localhost:1}":                   `did you mean`,

		"redis: {bind: localhost:1, flush: false}": "{localhost:1 true} <nil>",
		"redis: {bind: localhost:1, flush: true}":  "{localhost:1 false} <nil>",
	} {
		cfg, err := mergeFile(file)
		if got := fmt.Sprint(cfg.Redis, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", file, got, want)
		}
	}
}

func TestRemovedSettingsSayWhatToDo(t *testing.T) {
	for name, want := range map[string]string{
		"mode":      "always exact; delete it",
		"cluster":   "delete it, and replace cluster clients",
		"advertise": "delete it, and give ordinary Redis clients the address",
	} {
		variable := "JATAH_REDIS_" + strings.ToUpper(name) + "=true"
		errs := map[string]error{}
		_, errs["file"] = mergeFile("redis: {bind: localhost:1, " + name + ": true}")
		_, errs["variable"] = Merge(nil, []string{variable}, nil)
		_, errs["embedded node"] = embedded(t, variable)
		for source, err := range errs {
			if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(strings.ToLower(text), name) {
				t.Errorf("redis.%s, %s: got %v, want an error with %q", name, source, err, want)
			}
		}
	}
}
