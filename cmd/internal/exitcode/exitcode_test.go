package exitcode

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

// TestCodes checks that the outermost code applies, and that a code changes neither the text nor the error chain.
func TestCodes(t *testing.T) {
	inner := Errorf(Unavailable, "read: %w", io.EOF)
	for _, c := range []struct {
		err  error
		code int
		text string
	}{
		{io.EOF, 0, "EOF"},
		{inner, Unavailable, "read: EOF"},
		{fmt.Errorf("open: %w", inner), Unavailable, "open: read: EOF"},
		{Wrap(Usage, inner), Usage, "read: EOF"},
	} {
		if Of(c.err) != c.code || c.err.Error() != c.text || !errors.Is(c.err, io.EOF) {
			t.Errorf("got %q with code %d, want %q with code %d, wrapping io.EOF", c.err, Of(c.err), c.text, c.code)
		}
	}
	if err := Wrap(Usage, nil); err != nil {
		t.Errorf("Wrap(Usage, nil) = %v, want nil", err)
	}
}
