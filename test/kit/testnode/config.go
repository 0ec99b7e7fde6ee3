package testnode

import (
	"log/slog"
	"reflect"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/spec"
)

// Config is jatah.Config with the limits of a file. It need not have the fields that no test sets.
type Config struct {
	Bind           string
	Join           []string
	Secret         []byte
	Servers        []string
	TrustedProxies []string
	ClientHeader   string
	IPv6Prefix     int
	Logger         *slog.Logger
	LogDenials     bool
	LogUsage       bool
	StateDir       string
	Expect         int
	MaxMemory      int64
	MaxKeys        int
	Overflow       jatah.Overflow
	Node           string
	Zone           string
	Advertise      string
	Cluster        string
	Profile        string
	HTTP           string
	ExtraSecrets   [][]byte
	Insecure       bool
	SyncInterval   time.Duration
	ForwardTimeout time.Duration
	HandoffTimeout time.Duration
	Grace          time.Duration
	StateInterval  time.Duration
	PacketSize     int
	Transport      memberlist.Transport
	Resolver       jatah.Resolver

	// Limits are those of the node's file.
	Limits []jatah.Limit
}

// ConfigOf converts the configuration that a server has read.
func ConfigOf(from core.Config) (to Config) {
	copyFields(&to, from)
	return to
}

func (cfg Config) internal() (to core.Config) {
	copyFields(&to, cfg)
	return to
}

// copyFields copies the fields that two structs have in common.
func copyFields(to, from any) {
	for field, value := range reflect.ValueOf(from).Fields() {
		if target := reflect.ValueOf(to).Elem().FieldByName(field.Name); target.IsValid() {
			target.Set(value)
		}
	}
}

// Specs converts limits to their internal type.
func Specs(limits []jatah.Limit) []spec.Spec {
	return convert.All(limits, func(l jatah.Limit) spec.Spec { return spec.Spec(l) })
}

// Limits is the reverse of [Specs].
func Limits(specs []spec.Spec) []jatah.Limit {
	return convert.All(specs, func(s spec.Spec) jatah.Limit { return jatah.Limit(s) })
}
