// Package uplot holds the chart library uPlot, unchanged, for the dashboard, the playground and "jatah advise".
package uplot

import _ "embed"

// Script is the library. It defines the global name uPlot.
//
//go:embed uplot.js
var Script string

// Style is the style sheet that the library needs.
//
//go:embed uplot.css
var Style string

// License is the notice that must go with each copy of the library.
//
//go:embed uplot-license.txt
var License string
