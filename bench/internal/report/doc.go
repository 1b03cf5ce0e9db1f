// Package report renders report.html from the files of a result directory. The report is a single file that needs no
// network access and no scripts. Each section is built by one function, and is omitted if the result has no data for
// it. The variable sections in html_page.go lists these functions.
//
// The directory of `dyno load --out` has no run.json. loaddir.go reads it, and loadpage.go and loadtimeline.go build
// its report from the same template and charts.
package report
