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
