package core

import (
	"fmt"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var anySecret = []byte("0123456789abcdef")

func TestJoinAndASecretImplyBind(t *testing.T) {
	for want, c := range map[string]Config{
		":7946":         {Join: []string{"hello-peers", " hello-seed:7946"}},
		":30046":        {Join: []string{"10.0.0.1:30046", "[2001:db8::1]:30046"}, Advertise: "10.0.0.1"},
		":8000":         {Join: []string{"localhost.example.com:8000"}, Expect: 3},
		"10.0.0.1:7000": {Join: []string{"hello-peers"}, Bind: "10.0.0.1:7000"},
	} {
		c.Secret = anySecret
		got, err := c.withDefaults()
		expect.Is(t, "withDefaults", err, nil)
		expect.Equal(t, fmt.Sprint("Bind for ", c.Join), got.Bind, want)
	}
}

func TestNoPortOpensByAGuess(t *testing.T) {
	configs := []Config{
		{Join: []string{"hello-peers:7946"}},
		{Join: []string{"hello-peers:7946"}, Insecure: true},
	}
	for _, seeds := range [][]string{
		{"a:7946", "b:7947"}, {"dns+srv://_jatah._tcp.hello"}, {"a:7946", "127.0.0.1:7946"}, {"[::1]"}, {"0.0.0.0:7946"},
		{"localhost:7946"}, {" localhost"}, {"app.localhost:30120"}, {"App.LocalHost."},
	} {
		configs = append(configs, Config{Join: seeds, Secret: anySecret})
	}
	for _, c := range configs {
		_, err := c.withDefaults()
		expect.ErrorSays(t, fmt.Sprint(c.Join), err, cluster.ErrConfig, "Join is set but Bind is not")
	}
}
