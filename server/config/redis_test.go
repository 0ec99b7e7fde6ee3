package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestRedisPort(t *testing.T) {
	for file, want := range map[string]string{
		"redis: 127.0.0.1:6379":                "{127.0.0.1:6379  false false} <nil>",
		"redis:\n  address: localhost:1":       "{localhost:1  false false} <nil>",
		"redis: 0.0.0.0:6379\ntokens_file: t":  "{0.0.0.0:6379  false false} <nil>",
		"redis: 0.0.0.0:6379":                  "set tokens_file",
		"redis: ':6379'\ninsecure_admin: true": "set tokens_file",
		"redis: 127.0.0.1:8080":                "needs the same port as http",
		"redis: redis://127.0.0.1:6379":        "is not host:port",
		"redis: {mode: strict}":                "needs the address of the port",
		"redis: {addrss: localhost:1}":         `did you mean`,

		"redis: {address: localhost:1, mode: strict, advertise: n1:2}": "{localhost:1 n1:2 true false} <nil>",
		"redis: {address: localhost:1, flush: false}":                  "{localhost:1  false true} <nil>",
		"redis: {address: localhost:1, flush: true}":                   "{localhost:1  false false} <nil>",
		"redis: {address: localhost:1, mode: split}":                   "write hybrid or strict",
		"redis: {address: localhost:1, advertise: 0.0.0.0:1}":          "clients cannot dial",
	} {
		cfg, err := Merge(&Document{Name: "f.yaml", Data: []byte(file)}, nil, nil)
		if got := fmt.Sprint(cfg.Redis, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", file, got, want)
		}
	}
}
