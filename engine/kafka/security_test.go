package kafka

import (
	"context"
	"log/slog"
	"math"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// secured is a server that enforces ACLs, on in-memory connections and a fake clock. Its users are ann, bob and the
// superuser root, and their password is "secret".
type secured struct {
	*fakeNode
	t      *testing.T
	server *Server
	pipes  *pipes
	policy atomic.Pointer[access.Policy]
	log    lockedText
}

// lockedText collects a log.
type lockedText struct{ text atomic.Pointer[string] }

func (l *lockedText) Write(b []byte) (int, error) { // The handler serializes the calls.
	l.text.Store(new(l.String() + string(b)))
	return len(b), nil
}

func (l *lockedText) String() string {
	if text := l.text.Load(); text != nil {
		return *text
	}
	return ""
}

var testUsers = slices.Concat(access.NewCredentials("ann", "secret"), access.NewCredentials("bob", "secret"),
	access.NewCredentials("root", "secret"))

// secure runs f with a server that has one listener. By default, the listener requires SASL.
func secure(t *testing.T, set func(*Config, *Endpoint), f func(*secured)) {
	synctest.Test(t, func(t *testing.T) {
		s := &secured{fakeNode: newFakeNode(t), t: t, pipes: &pipes{make(chan net.Conn)}}
		s.policy.Store(&access.Policy{})
		s.change(access.Change{SetCredentials: testUsers})
		log := slog.New(slog.NewTextHandler(&s.log, nil))
		cfg := Config{Backend: s, Log: log,
			Endpoints: []Endpoint{{Name: "secure", Listener: s.pipes, Mechanisms: access.Mechanisms}},
			Guard: access.NewGuard(access.Config{
				Mode: access.Enforce, SuperUsers: []string{"User:root"}, Policy: s.policy.Load, Log: log})}
		if set != nil {
			set(&cfg, &cfg.Endpoints[0])
		}
		var err error
		if s.server, err = Serve(cfg); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := s.server.Close(); err != nil || s.server.Snapshot().BytesInFlight != 0 {
				t.Errorf("after Close: %+v, %v", s.server.Snapshot(), err)
			}
			if strings.Contains(s.log.String(), "secret") {
				t.Errorf("the log contains a password:\n%s", &s.log)
			}
		}()
		f(s)
	})
}

func (s *secured) CatchUp(context.Context) error { return nil }

func (s *secured) TopicName(id ids.TopicID) (string, bool) {
	t, ok := s.TopicByID(id)
	return t.Name, ok
}

func (s *secured) ChangeAccess(_ context.Context, c access.Change) error {
	next, err := s.policy.Load().Apply(&c)
	s.policy.Store(next)
	return err
}

func (s *secured) change(c access.Change) {
	if err := s.ChangeAccess(s.t.Context(), c); err != nil {
		s.t.Fatal(err)
	}
}

// allow gives ann an operation on a topic, and returns the ACL.
func (s *secured) allow(op access.Operation, topic string) []access.ACL {
	acls := []access.ACL{{Resource: access.Topic, Name: topic, Pattern: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:ann", Host: "*", Operation: op, Permission: kmsg.ACLPermissionTypeAllow}}
	s.change(access.Change{AddACLs: acls})
	return acls
}

func (s *secured) pipe() net.Conn {
	a, b := net.Pipe()
	s.pipes.conns <- b
	s.t.Cleanup(func() { _ = a.Close() })
	return a
}

func (s *secured) dial() *raw { return dialled(s.t, s.pipe()) }

// as returns a connection on which a user has logged in.
func (s *secured) as(user string) *raw {
	c := s.dial()
	if resp := c.logIn(user, "secret"); resp.ErrorCode != 0 {
		s.t.Fatalf("login of %s: %+v", user, resp)
	}
	return c
}

func (c *raw) logIn(user, password string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if resp := c.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}); len(errorsIn(resp)) > 0 {
		c.t.Fatalf("handshake: %+v", resp)
	}
	message := []byte("\x00" + user + "\x00" + password)
	return c.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message}).(*kmsg.SASLAuthenticateResponse)
}

// errorsIn returns the distinct non-zero error codes anywhere in a response.
func errorsIn(resp kmsg.Response) (codes []code) {
	var walk func(reflect.Value)
	walk = func(v reflect.Value) {
		for i := 0; v.Kind() == reflect.Slice && i < v.Len(); i++ {
			walk(v.Index(i))
		}
		for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
			if v.Type().Field(i).Name != "ErrorCode" {
				walk(v.Field(i))
			} else if e := code(v.Field(i).Int()); e != codeNone && !slices.Contains(codes, e) {
				codes = append(codes, e)
			}
		}
	}
	walk(reflect.ValueOf(resp).Elem())
	return codes
}

// want checks that a request gets exactly the given error codes.
func (c *raw) want(req kmsg.Request, codes ...code) kmsg.Response {
	c.t.Helper()
	resp := c.ask(req)
	if got := errorsIn(resp); !slices.Equal(got, codes) {
		c.t.Fatalf("%s v%d: error codes %v, want %v", kmsg.NameForKey(req.Key()), req.GetVersion(), got, codes)
	}
	return resp
}

func TestEveryAPIHasAPermission(t *testing.T) {
	for key, a := range apis {
		if (a.name != "") != (permissions[key] != nil) {
			t.Errorf("%s: versions.go and permissions.go must both have a row", kmsg.NameForKey(int16(key)))
		}
	}
}

// Every version of every restricted API refuses a user without ACLs, and does not refuse a superuser. ListGroups and
// ListTransactions only filter their responses, so package conformance checks them.
func TestEveryAPIChecksItsPermission(t *testing.T) {
	secure(t, nil, func(s *secured) {
		topic, ann, root := s.add("t", 1), s.as("ann"), s.as("root")
		denial := func(e code) bool {
			return e == codeTopicDenied || e == codeGroupDenied || e == codeClusterDenied || e == codeTransactionDenied
		}
		for _, c := range []*raw{ann, root} {
			tested := map[int16]bool{kmsg.ListGroups.Int16(): true, kmsg.ListTransactions.Int16(): true}
			for _, req := range requests(topic) {
				key := req.Key()
				for v := apis[key].min; v <= apis[key].max && len(permissions[key]) > 0 && !tested[key]; v++ {
					req.SetVersion(v)
					codes := errorsIn(c.ask(req))
					silent := key == kmsg.DescribeLogDirs.Int16() && v < 3 // These versions have no error code.
					if denied := slices.ContainsFunc(codes, denial); denied != (c == ann) && !silent ||
						denied && len(codes) > 1 {
						t.Errorf("%s v%d, superuser %t: error codes %v", apis[key].name, v, c == root, codes)
					}
				}
				tested[key] = true
			}
			for key, needs := range permissions {
				if len(needs) > 0 && !tested[int16(key)] {
					t.Errorf("%s has no sample request", apis[key].name)
				}
			}
			if c == ann && (topic.parts[0].Offsets().LogEnd != 0 || s.policy.Load().Quotas.Len() > 0) {
				t.Error("a refused request has had an effect")
			}
		}
	})
}

// A deleted ACL applies to the next request of an open connection, and to a Fetch that is already waiting.
func TestRevocation(t *testing.T) {
	secure(t, nil, func(s *secured) {
		topic, consumer, producer := s.add("t", 1), s.as("ann"), s.as("ann")
		read, write := s.allow(access.Read, "t"), s.allow(access.Write, "t")
		produce, fetch := produceTo(13, topic, 0, -1, batch(1, 1, -1, -1, -1)), fetchFrom(13, topic, 0, 0)
		fetch.MaxWaitMillis, fetch.MinBytes = 60_000, 1
		consumer.send(fetch)
		synctest.Wait()
		s.change(access.Change{RemoveACLs: read})
		producer.want(produce)
		resp := consumer.recv(fetch, consumer.corr).(*kmsg.FetchResponse)
		if p := resp.Topics[0].Partitions[0]; code(p.ErrorCode) != codeTopicDenied || len(p.RecordBatches) > 0 {
			t.Errorf("the waiting Fetch got %+v", p)
		}
		s.change(access.Change{RemoveACLs: write})
		producer.want(produce, codeTopicDenied)
	})
}

func (s *secured) setQuota(key string, rate int64) {
	s.change(access.Change{SetQuotas: []access.Quota{
		{Entity: access.Entity{User: access.Name{Text: "ann"}}, Key: key, Rate: rate}}})
}

// A client that ignores its throttle times stays within 5 % of its quota, and another user is not delayed.
func TestQuota(t *testing.T) {
	const rate, seconds = 100_000, 60
	for _, key := range []string{access.ProduceRate, access.FetchRate} {
		secure(t, nil, func(s *secured) {
			topic, ann, root := s.add("t", 1), s.as("ann"), s.as("root")
			s.allow(kmsg.ACLOperationAll, "t")
			s.setQuota(key, rate)
			records := batch(1, 30_000, -1, -1, -1)
			var req kmsg.Request = produceTo(9, topic, 0, -1, records)
			if root.want(req); key == access.FetchRate {
				req = fetchFrom(12, topic, 0, 0)
			}
			bytes, throttled := 0, int32(0)
			for start := time.Now(); time.Since(start) < seconds*time.Second && bytes < 2*rate*seconds; {
				ms, _ := ann.want(req).(kmsg.ThrottleResponse).Throttle()
				bytes, throttled = bytes+len(records), throttled+ms
				before := time.Now()
				if ms, _ := root.want(req).(kmsg.ThrottleResponse).Throttle(); ms != 0 || time.Since(before) != 0 {
					t.Fatalf("%s: another user was throttled for %d ms, and took %v", key, ms, time.Since(before))
				}
			}
			if math.Abs(float64(bytes)/(rate*seconds)-1) > 0.05 || math.Abs(float64(throttled)/1000/seconds-1) > 0.05 {
				t.Errorf("%s: %d bytes and %d ms of throttle time in %d s", key, bytes, throttled, seconds)
			}
		})
	}
}

// A client that opens a new connection for each request stays within its quota too, apart from the tolerated excess.
func TestQuotaAcrossConnections(t *testing.T) {
	const rate, seconds = 100_000, 300
	for _, size := range []int{100_000, 200_000} { // The second size needs a read buffer of its own.
		secure(t, nil, func(s *secured) {
			topic, records := s.add("t", 1), batch(1, size, -1, -1, -1)
			s.allow(kmsg.ACLOperationAll, "t")
			s.setQuota(access.FetchRate, rate)
			s.as("root").want(produceTo(9, topic, 0, -1, records))
			fetched := 0
			for range 20 {
				for _, t := range s.as("ann").want(fetchFrom(12, topic, 0, 0)).(*kmsg.FetchResponse).Topics {
					fetched += len(t.Partitions[0].RecordBatches)
				}
			}
			s.setQuota(access.ProduceRate, rate/10)
			start := time.Now()
			for range seconds * rate / 10 / size {
				s.as("ann").want(produceTo(9, topic, 0, -1, records))
			}
			if took := time.Since(start); fetched > 13*rate || took < seconds*time.Second*85/100 {
				t.Errorf("batches of %d bytes: fetched %d bytes at once, and produced for %v", size, fetched, took)
			}
		})
	}
}

// A new connection is not served while its client is beyond the longest pause.
func TestQuotaFarExceeded(t *testing.T) {
	secure(t, nil, func(s *secured) {
		s.allow(access.Write, "t")
		s.setQuota(access.ProduceRate, 1)
		topic := s.add("t", 1)
		produce, second := produceTo(9, topic, 0, -1, batch(1, 1000, -1, -1, -1)), s.as("ann")
		s.as("ann").want(produce)
		second.send(produce)
		if s.wantClosed(second, access.ThrottleMax, closedQuota); topic.parts[0].Offsets().LogEnd != 1 {
			t.Error("the second batch was appended")
		}
	})
}

func TestCloseEndsAThrottle(t *testing.T) {
	secure(t, nil, func(s *secured) {
		s.allow(access.Write, "t")
		s.setQuota(access.ProduceRate, 1)
		s.as("ann").want(produceTo(9, s.add("t", 1), 0, -1, batch(1, 1000, -1, -1, -1)))
		synctest.Wait()
		start := time.Now()
		if err := s.server.Close(); err != nil || time.Since(start) != 0 {
			t.Errorf("Close took %v: %v", time.Since(start), err)
		}
	})
}

// An empty salted password would let anyone log in, because its keys are known.
func TestEmptySaltedPassword(t *testing.T) {
	secure(t, nil, func(s *secured) {
		s.as("root").want(&kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				{Name: "cat", Mechanism: 1, Iterations: access.IterationsMin, Salt: []byte("salt")}},
		}, codeBadCredential)
	})
}
