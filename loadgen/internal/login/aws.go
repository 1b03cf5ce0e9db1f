package login

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"dyno/internal/awskeys"
)

// iam implements AWS_MSK_IAM. It rereads the AWS keys for each login, because the keys of a role change every few
// hours.
type iam struct{ from *SASL }

func (iam) Name() string { return AWSMSKIAM }

// Authenticate signs the request for the region in the broker's host name, or for the region in the environment.
func (m iam) Authenticate(ctx context.Context, broker string) (sasl.Session, []byte, error) {
	keys, err := m.from.awsKeys()
	if err != nil {
		return nil, nil, err
	}
	session, first, err := keys.AsManagedStreamingIAMMechanism().Authenticate(ctx, broker)
	if err != nil {
		err = fmt.Errorf("AWS_MSK_IAM: %w: set AWS_REGION", err)
	}
	return session, first, err
}

// awsKeys finds the AWS keys, using s.User as the profile name and s.PassFile as the credentials file.
func (s *SASL) awsKeys() (aws.Auth, error) {
	keys, err := awskeys.Find(s.User, s.PassFile)
	if err != nil {
		return aws.Auth{}, fmt.Errorf("sasl: %w", err)
	}
	return aws.Auth{AccessKey: keys.Access, SecretKey: keys.Secret, SessionToken: keys.Token,
		UserAgent: "dyno-load"}, nil // the default user agent would reveal this host's name
}
