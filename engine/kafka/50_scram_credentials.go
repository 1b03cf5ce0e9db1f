package kafka

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeUserScramCredentials (50) and AlterUserScramCredentials (51): version 0.
//
// Behaviour follows ScramImage and ScramControlManager of Kafka 4.1. A description has only the mechanism and the
// iterations of each credential. An empty list requests all users. An unknown user or credential is RESOURCE_NOT_FOUND.
// A user who is listed twice gets DUPLICATE_RESOURCE. An empty name, or iterations outside 4,096 to 16,384, are
// UNACCEPTABLE_CREDENTIAL. The client sends the salted password, from which the node derives the keys that it stores.
//
// Differs from Kafka: the names ANONYMOUS and * are refused, because they have a special meaning in ACLs. Deleting
// the last password of the superusers is POLICY_VIOLATION, even if the user is listed twice.
var (
	shapeDescribeUsers = []field{nullArray("Users", text("Name"))}
	shapeAlterUsers    = []field{
		array("Deletions", text("Name"), i8("Mechanism")),
		array("Upsertions", text("Name"), i8("Mechanism"), i32("Iterations"), blob("Salt"), blob("SaltedPassword")),
	}
)

// scramMechanisms lists the SCRAM mechanisms in the order of Kafka's codes, which start at 1.
var scramMechanisms = []string{access.SCRAM256, access.SCRAM512}

var (
	errNoCredential  = errors.New("the user has no such credential")
	errUserRepeated  = errors.New("the user is listed more than once")
	errBadCredential = errors.New("unacceptable credential")
	errBadMechanism  = errors.New("unknown SCRAM mechanism")
	errLockout       = fmt.Errorf("%w: no other superuser has a password; first create another user who is listed in "+
		"security.super_users", ErrPolicy)
)

func handleDescribeUsers(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	if err := c.wr.grant.onCluster(); err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.failure(err)
		for _, user := range req.Users {
			resp.Results = append(resp.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{
				User: user.Name, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage})
		}
		return resp
	}
	policy := c.srv.cfg.Guard.Policy()
	var names []string
	for _, user := range req.Users {
		names = append(names, user.Name)
	}
	if len(req.Users) == 0 {
		for credential := range policy.Credentials.All {
			names = append(names, credential.User)
		}
	}
	names, repeated := distinct(names, func(name string) string { return name })
	for _, name := range names {
		result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
		err := errNoCredential
		for i, mechanism := range scramMechanisms {
			if found, ok := policy.Credential(name, mechanism); ok {
				result.CredentialInfos = append(result.CredentialInfos,
					kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
						Mechanism: int8(i + 1), Iterations: int32(found.Iterations)})
				err = nil
			}
		}
		if repeated[name] && len(req.Users) > 0 {
			result.CredentialInfos, err = nil, errUserRepeated
		}
		result.ErrorCode, result.ErrorMessage = c.failure(err)
		resp.Results = append(resp.Results, result)
	}
	return resp
}

// userChange is one deletion or one update in an AlterUserScramCredentials request.
type userChange struct {
	kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	remove bool
}

func handleAlterUsers(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AlterUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	var changes []userChange
	removals := map[string][]access.Credential{}
	for _, q := range req.Deletions {
		if q.Mechanism >= 1 && int(q.Mechanism) <= len(scramMechanisms) {
			removals[q.Name] = append(removals[q.Name],
				access.Credential{User: q.Name, Mechanism: scramMechanisms[q.Mechanism-1]})
		}
		changes = append(changes,
			userChange{kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: q.Name, Mechanism: q.Mechanism}, true})
	}
	for _, q := range req.Upsertions {
		changes = append(changes, userChange{q, false})
	}
	changes, repeated := distinct(changes, func(q userChange) string { return q.Name })
	denied := c.wr.grant.onCluster()
	for i := range changes {
		result := kmsg.AlterUserSCRAMCredentialsResponseResult{User: changes[i].Name}
		err := denied
		if err == nil {
			err = c.checkRemoval(removals[result.User])
		}
		if err == nil && repeated[result.User] {
			err = errUserRepeated
		} else if err == nil {
			err = c.alterUser(&changes[i])
		}
		result.ErrorCode, result.ErrorMessage = c.failure(err)
		resp.Results = append(resp.Results, result)
	}
	return resp
}

// checkRemoval returns errLockout if the superusers need the credentials. Unless the list is empty, it first waits for
// all committed changes, because a user may have just been created or deleted on another node.
func (c *conn) checkRemoval(credentials []access.Credential) error {
	if len(credentials) == 0 {
		return nil
	}
	ctx, cancel := c.deadline(-1)
	defer cancel()
	err := c.srv.policies.CatchUp(ctx)
	if err == nil && c.srv.cfg.Guard.LocksOut(c.who.Load(), credentials) {
		return errLockout
	}
	return err
}

func (c *conn) alterUser(q *userChange) error {
	switch {
	case q.Name == "":
		return fmt.Errorf("%w: the user name is empty", errBadCredential)
	case q.Mechanism < 1 || int(q.Mechanism) > len(scramMechanisms):
		return errBadMechanism
	case !q.remove && len(q.SaltedPassword) == 0:
		return fmt.Errorf("%w: the salted password is empty", errBadCredential)
	}
	credential := access.Credential{User: q.Name, Mechanism: scramMechanisms[q.Mechanism-1]}
	if !q.remove {
		credential.Iterations, credential.Salt = int(q.Iterations), slices.Clone(q.Salt)
		credential = credential.WithKeys(q.SaltedPassword)
		if err := credential.Check(); err != nil {
			return fmt.Errorf("%w: %v", errBadCredential, err)
		}
		return c.changeAccess(1, access.Change{SetCredentials: []access.Credential{credential}})
	}
	if _, found := c.srv.cfg.Guard.Policy().Credential(credential.User, credential.Mechanism); !found {
		return errNoCredential
	}
	return c.changeAccess(1, access.Change{RemoveCredentials: []access.Credential{credential}})
}
