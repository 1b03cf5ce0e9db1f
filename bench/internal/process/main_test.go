package process

import (
	"testing"

	"go.uber.org/goleak"
)

// Tests of this package that need labtest are in package scenario; see its TestMain.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
