package main

import "testing"

func TestConversionsMatchFieldsByName(t *testing.T) {
	x, y := field{name: "X", typ: "int"}, field{name: "Y", typ: "int"}
	s := structs{"XY": {x, y}, "YX": {y, x}, "OnlyX": {x}}
	for c, want := range map[conversion]string{
		{from: "XY", to: "YX"}:    "out.Y = in.Y\nout.X = in.X\n",
		{from: "XY", to: "OnlyX"}: "XY.Y has no counterpart in OnlyX",
		{from: "OnlyX", to: "XY"}: "XY.Y has no counterpart in OnlyX",
	} {
		got, err := s.assignments(c, nil)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s to %s: got %q, want %q", c.from, c.to, got, want)
		}
	}
}
