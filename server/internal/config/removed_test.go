package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestASettingOfTheRedisPortNamesItsReplacement(t *testing.T) {
	errs := map[string]error{}
	for _, file := range []string{"redis: {bind: localhost:6379}", "redis: {flush: false}", "redis:"} {
		_, errs[file] = mergeFile(file)
	}
	for _, suffix := range []string{"", "_BIND", "_FLUSH", "_MODE", "_CLUSTER", "_ADVERTISE"} {
		variable := "JATAH_REDIS" + suffix + "=true"
		_, errs[variable+" at a server"] = Merge(nil, []string{variable}, nil)
		_, errs[variable+" at an embedded node"] = embedded(t, variable)
	}
	const want = "embed the library, call the HTTP API through a client, or use a proxy"
	for source, err := range errs {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want an error with %q", source, err, want)
		}
	}
}

// Kubernetes and Docker set such variables for a service named jatah-redis, and an application may have its own.
func TestOtherVariablesThatMentionRedisAreNoError(t *testing.T) {
	environ := []string{
		"JATAH_REDIS_SERVICE_HOST=10.0.0.1", "JATAH_REDIS_PORT=tcp://10.0.0.1:6379", "JATAH_REDIS_NAME=/app/redis",
		"JATAH_REDIS_URL=redis://cache", "REDIS_BIND=0.0.0.0",
	}
	if _, err := Merge(nil, environ, nil); err != nil {
		t.Errorf("a server: %v", err)
	}
	if _, err := embedded(t, environ...); err != nil {
		t.Errorf("an embedded node: %v", err)
	}
}
