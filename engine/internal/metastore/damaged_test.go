package metastore

import (
	"testing"

	"dyno/engine/admin"
	"dyno/engine/replica"
)

// A client must not get a fatal error because the WAL of the controller has failed.
func TestChangeIsRetriedAfterDamagedController(t *testing.T) {
	s := &Store{cfg: Config{Forwarder: &admin.Client{}}}
	if err := DecodeError(s.EncodeError(replica.ErrDamaged)); !s.retryable(err) {
		t.Errorf("%v is not retried", err)
	}
}
