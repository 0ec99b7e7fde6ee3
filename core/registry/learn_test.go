package registry

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func TestAnUnreadableOfferedLimitKeepsItsDefinition(t *testing.T) {
	var log testlog.Log
	old := spec.Spec{Name: "old", Rate: bucket.Per(1, time.Second)}
	good := spec.Spec{Name: "good", Rate: bucket.Per(2, time.Second)}
	var o offer
	expect.Is(t, "decoding", wire.Unmarshal(encodeOffer([]spec.Spec{good}, log.Logger()), &o), nil)
	o.Limits = append([]offeredLimit{{"old", []byte("?")}, {"new", []byte("?")}}, o.Limits...)
	expect.Equal(t, "limits", decodeOffer(wire.Marshal(&o), []spec.Spec{old}, log.Logger()), []spec.Spec{old, good})
	expect.Equal(t, "warnings", log.Count(slog.LevelWarn, "limit"), 2)
}

func TestAnOfferOmitsWhatDoesNotFit(t *testing.T) {
	var log testlog.Log
	block := spec.Override{Key: strings.Repeat("k", 1<<10), Block: true}
	huge := spec.Spec{Name: "huge", Overrides: slices.Repeat([]spec.Override{block}, maxOffered>>10)}
	small := spec.Spec{Name: "small", Rate: bucket.Per(2, time.Second)}
	encoded := encodeOffer([]spec.Spec{huge, small}, log.Logger())
	expect.Equal(t, "limits", decodeOffer(encoded, nil, log.Logger()), []spec.Spec{small})
	expect.Equal(t, "warnings", log.CountErrors(slog.LevelWarn, errOfferFull), 1)
}
