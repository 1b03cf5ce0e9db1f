package main

// unitFlag is the value of a numeric flag that also accepts units. It only stores the text, because a rate in bytes or
// a multiple depends on the workload.
type unitFlag struct {
	text string
	kind string // the type of a plain number, such as float64
}

func (f *unitFlag) String() string        { return f.text }
func (f *unitFlag) Type() string          { return f.kind }
func (f *unitFlag) Set(text string) error { f.text = text; return nil }
