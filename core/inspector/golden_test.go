package inspector

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/test/kit/golden"
	"github.com/jatah-io/jatah/test/kit/testparts"
)

// A member of the previous release calls these topics, so the packages of the inspector must still serve them.
func TestGoldenOfTopics(t *testing.T) {
	topics := []string{"jatah.stats", "jatah.top", "jatah.denials", "jatah.denials.adopt", "jatah.changes", "jatah.keys",
		"jatah.doctor"}
	golden.Value(t, "topics", topics)
	c := testparts.Standalone(t)
	New(c)
	for _, topic := range topics {
		if _, err := c.Topics.Call(t.Context(), c.Name, topic, nil); errors.Is(err, fanout.ErrUnknownTopic) {
			t.Errorf("no package serves the topic %s", topic)
		}
	}
}
