// Package draw renders the charts of a report. Its functions are pure, and produce SVG for embedding in an HTML page.
//
// There are four kinds of chart. A Plot has two axes and shows lines, marks and shaded bands. A Strip has one value
// axis and a row for each compared item. A row shows each value as a ring, the median as a diamond, and the median's
// confidence interval as a bar. A Timeline stacks plots and lanes of events on one time axis. A Stack splits bars into
// their parts. All kinds produce a Figure, which also has a text description and a data table for readers who cannot
// see the chart. The Document methods render a chart as a standalone SVG file.
//
// The package uses SVG because a canvas library would need a script, and a canvas would not be accessible to screen
// readers or the keyboard. The drawback is that SVG does not scale to ten thousand marks.
//
// Colours and line styles are CSS classes, so the page's style sheet controls the light and dark themes. Each series
// has its own colour, dash pattern and mark shape, so readers have three ways to tell series apart. The package does
// not measure or judge anything. Callers must pass finite numbers. A logarithmic axis omits values that are not
// positive.
//
// The plot area has the class "plot" and each mark has the class "mark". A browser test uses these classes to verify
// that no mark is outside the plot area.
package draw
