// Package report renders report.html from the files of a result directory. The report is a single file that needs no
// network access and no scripts. Each section is built by one function, and is omitted if the result has no data for
// it. The variable sections in report.go lists these functions.
package report
