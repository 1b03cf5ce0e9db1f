package kafka

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

func deleteUser(name string, mechanisms ...int8) kmsg.Request {
	req := &kmsg.AlterUserSCRAMCredentialsRequest{}
	for _, m := range mechanisms {
		req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: m})
	}
	return req
}

func TestLastSuperuserStays(t *testing.T) {
	secure(t, nil, func(s *secured) {
		root := s.as("root")
		root.want(deleteUser("root", 1, 2), codeOf(ErrPolicy))
		root.want(deleteUser("ann", 1, 2), codeOf(errUserRepeated))
		root.want(deleteUser("root", 1))
		root.want(deleteUser("root", 2), codeOf(ErrPolicy))
		s.as("root")
		withCertificate := &access.Identity{User: "root"}
		if s.server.cfg.Guard.LocksOut(withCertificate, testUsers) {
			t.Error("a superuser who needs no password may not delete the passwords")
		}
	})
}

func TestAccessChangesAreLogged(t *testing.T) {
	secure(t, nil, func(s *secured) {
		root := s.as("root")
		root.want(deleteUser("ann", 1))
		root.want(&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: access.Topic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:bob", Host: "*", Operation: access.Read, PermissionType: kmsg.ACLPermissionTypeAllow}}})
		log := s.log.String()
		if strings.Count(log, `msg="access changed" by=User:root`) != 2 ||
			!strings.Contains(log, `change="remove password" user=ann`) ||
			!strings.Contains(log, `change="set ACL" principal=User:bob`) {
			t.Errorf("the log lacks a change:\n%s", log)
		}
	})
}

// resetConn reports the end of a connection as a reset.
type resetConn struct{ net.Conn }

func (c resetConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		err = syscall.ECONNRESET
	}
	return n, err
}

func TestHealthChecksAreNoFailedLogins(t *testing.T) {
	secure(t, func(_ *Config, e *Endpoint) { e.TLS = &tls.Config{} }, func(s *secured) {
		s.pipe() // stays silent until the login times out
		for _, sent := range []string{"", "\x16\x03"} {
			client, server := net.Pipe()
			s.pipes.conns <- resetConn{server}
			_, err := client.Write([]byte(sent))
			if err = errors.Join(err, client.Close()); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := s.server.cfg.Guard.Stats().FailedLogins; n != 0 {
			t.Errorf("%d health checks count as failed logins:\n%s", n, &s.log)
		}
	})
}
