package scenario

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"

	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACLs is the number of ACLs in a secure cluster.
const ACLs = 1000

// These users are not superusers. The greedy user has a quota, and may use the topics that start with its name.
const loadUser, greedyUser = "load", "greedy"

// connect returns a client of the cluster. If the cluster is secure, the client logs in as the given user.
func (t *testbed) connect(ctx context.Context, user string) (_ *kgo.Client, err error) {
	var opts []kgo.Opt
	if t.Secure {
		tls, sasl := process.Login(t.trial.Dir, user)
		if opts, err = loadgen.LoginOpts(ctx, tls, sasl); err != nil {
			return nil, err
		}
	}
	return kgo.NewClient(append(opts, kgo.SeedBrokers(t.cluster.Brokers()...))...)
}

// aclList returns the ACLs of a secure cluster. Half of them name loadUser, and the other half match the topic of the
// load. An authorizer therefore has many ACLs to consider, whether it indexes them by user or by resource.
func aclList() (list []kmsg.CreateACLsRequestCreation) {
	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	add := func(user, topic string, pattern kmsg.ACLResourcePatternType, op kmsg.ACLOperation) {
		list = append(list, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic,
			ResourcePatternType: pattern, Principal: "User:" + user, Host: "*", Operation: op,
			PermissionType: kmsg.ACLPermissionTypeAllow})
	}
	for i := 0; len(list) < ACLs-4; i++ {
		add(loadUser, fmt.Sprint("app-", i), literal, kmsg.ACLOperationWrite)
		add(loadUser, fmt.Sprint(process.LoadTopic, "-", i, "."), prefixed, kmsg.ACLOperationRead)
		add(fmt.Sprint("team-", i), process.LoadTopic, literal, kmsg.ACLOperationRead)
		add(fmt.Sprint("team-", i), process.LoadTopic[:3], prefixed, kmsg.ACLOperationWrite)
		list[len(list)-1-i%4].PermissionType = kmsg.ACLPermissionTypeDeny
	}
	for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite} {
		add(loadUser, process.LoadTopic, literal, op)
		add(greedyUser, greedyUser, prefixed, op)
	}
	return list
}

// restrict creates the users and the ACLs, waits until every broker lists all ACLs, and checks that they are enforced.
func (t *testbed) restrict(ctx context.Context, admin *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	for _, user := range []string{loadUser, greedyUser} {
		_, sasl := process.Login(t.trial.Dir, user)
		u := kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: rand.Text()}
		done, err := t.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{u})
		if err = errors.Join(err, done.Error(), os.WriteFile(sasl.PassFile, []byte(u.Password), 0o600)); err != nil {
			return fmt.Errorf("create user %s: %w", user, err)
		}
	}
	if _, err := (&kmsg.CreateACLsRequest{Creations: aclList()}).RequestWith(ctx, admin); err != nil {
		return fmt.Errorf("create %d ACLs: %w", ACLs, err)
	}
	all := kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, Operation: kmsg.ACLOperationAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, PermissionType: kmsg.ACLPermissionTypeAny}
	for _, broker := range admin.SeedBrokers() {
		err := process.PollUntil(ctx, "every broker lists all ACLs", func() (bool, error) {
			listed, err := all.RequestWith(ctx, broker)
			n := 0
			for i := 0; err == nil && i < len(listed.Resources); i++ {
				n += len(listed.Resources[i].ACLs)
			}
			return n == ACLs, err
		})
		if err != nil {
			return err
		}
	}
	user, err := t.connect(ctx, loadUser)
	if err != nil {
		return err
	}
	defer user.Close()
	err = user.ProduceSync(ctx, &kgo.Record{Topic: greedyUser}).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("%w: write to a forbidden topic: got %v, want a denial", process.ErrViolation, err)
	}
	return nil
}
