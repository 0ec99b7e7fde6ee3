package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
)

const bytesPerToken = 4 // roughly, for English text

// tally returns the cost of an answer after one more line. An answer costs the last usage that the upstream has
// reported, or else the estimate of the prompt, plus the text since then.
func tally(cost int64, line []byte) int64 {
	var event struct {
		Choices []struct {
			Delta map[string]any `json:"delta"` // content, or a tool call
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
		for name, part := range choice.Delta {
			list, isList := part.([]any) // some providers send an empty list of tool calls with each word
			if name != "role" && part != nil && part != "" && (!isList || len(list) > 0) {
				cost += int64(max(1, len(fmt.Sprint(part))/bytesPerToken))
			}
		}
	}
	return cost
}
