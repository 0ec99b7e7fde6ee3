package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

const bytesPerToken = 4 // roughly, for English text

// textFields are the fields of a delta that hold the model's output. Others, such as id and type, only describe it.
var textFields = []string{
	"content", "refusal", "text", "transcript", // the answer
	"reasoning", "reasoning_content", "reasoning_text", "thinking", "summary", // reasoning, by each provider's name
	"name", "arguments", // a tool call
}

// tally returns the cost of an answer after one more line. An answer costs the last usage that the upstream has
// reported, or else the estimate of the prompt, plus the text since then.
func tally(cost int64, line []byte) int64 {
	var event struct {
		Choices []struct {
			Delta map[string]any `json:"delta"`
		} `json:"choices"`
		Usage struct {
			Prompt     int64 `json:"prompt_tokens"`
			Completion int64 `json:"completion_tokens"`
			Total      int64 `json:"total_tokens"`
		} `json:"usage"`
	}
	if json.Unmarshal(bytes.TrimPrefix(line, []byte("data:")), &event) != nil {
		return cost // an empty line, a comment, or [DONE]
	}
	// Some providers send a usage of zero before the output. Others send no total.
	if total := cmp.Or(event.Usage.Total, event.Usage.Prompt+event.Usage.Completion); total > 0 {
		return total
	}
	for _, choice := range event.Choices {
		// Some providers repeat the reasoning in a second field, such as reasoning_details, so equal texts count once.
		counted := map[string]bool{"": true}
		for name, value := range choice.Delta {
			if text := textOf(name, value); !counted[text] {
				counted[text] = true
				cost += int64(max(1, len(text)/bytesPerToken))
			}
		}
	}
	return cost
}

// textOf returns the model's output in one field of a delta, however deeply it is nested in lists and objects.
func textOf(name string, value any) string {
	var text strings.Builder
	switch value := value.(type) {
	case string:
		if slices.Contains(textFields, name) {
			return value
		}
	case []any:
		for _, item := range value {
			text.WriteString(textOf(name, item))
		}
	case map[string]any:
		for _, field := range slices.Sorted(maps.Keys(value)) {
			text.WriteString(textOf(field, value[field]))
		}
	}
	return text.String()
}
