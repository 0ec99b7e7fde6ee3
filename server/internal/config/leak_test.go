package config

import (
	"testing"

	"github.com/jatah-io/jatah/test/kit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }
