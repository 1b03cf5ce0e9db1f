package login

import (
	"context"
	"fmt"
	"os"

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
	if region := m.from.packedRegion(); region != "" { // franz-go takes the region only from the environment
		if err := os.Setenv("AWS_REGION", region); err != nil {
			return nil, nil, fmt.Errorf("AWS_MSK_IAM: set the region: %w", err)
		}
	}
	auth := aws.Auth{AccessKey: keys.Access, SecretKey: keys.Secret, SessionToken: keys.Token,
		UserAgent: "dyno-load"} // the default user agent would reveal this host's name
	session, first, err := auth.AsManagedStreamingIAMMechanism().Authenticate(ctx, broker)
	if err != nil {
		err = fmt.Errorf("AWS_MSK_IAM: %w: set AWS_REGION", err)
	}
	return session, first, err
}

// awsKeys returns the packed AWS keys, if there are any. Otherwise it finds the keys on this machine, using s.User as
// the profile name and s.PassFile as the credentials file.
func (s *SASL) awsKeys() (awskeys.Keys, error) {
	if s.packed != nil && s.packed.AWSKeys.Access != "" {
		return s.packed.AWSKeys, nil
	}
	keys, err := awskeys.Find(s.User, s.PassFile)
	if err != nil {
		err = fmt.Errorf("sasl: %w", err)
	}
	return keys, err
}

// packedRegion returns the AWS region of the machine that called Pack, or "" if there is none.
func (s *SASL) packedRegion() string {
	if s.packed == nil {
		return ""
	}
	return s.packed.AWSRegion
}
