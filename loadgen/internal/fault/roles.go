package fault

import (
	"context"
	"fmt"
	"strings"
)

// Role is an environment variable that names a broker by its role in the cluster.
type Role struct {
	Name, Value string
	Unknown     error // why the variable has no value
}

// Roles is the environment of a command.
type Roles []Role

type rolesKey struct{}

// RolesOf returns the roles, given the context of Command.Run.
func RolesOf(ctx context.Context) Roles {
	roles, _ := ctx.Value(rolesKey{}).(Roles)
	return roles
}

// Environment returns each known role as NAME=VALUE. It fails if the text of a command uses a role that is not known,
// because the command could then hit another broker.
func (roles Roles) Environment(command string) (variables []string, err error) {
	for _, r := range roles {
		if r.Unknown == nil {
			variables = append(variables, r.Name+"="+r.Value)
		} else if r.isIn(command) {
			return nil, fmt.Errorf("it did not run, because %s is not known: %w", r.Name, r.Unknown)
		}
	}
	return variables, nil
}

// usedBy returns NAME=VALUE for the known roles that the text of a command uses.
func (roles Roles) usedBy(command string) string {
	var variables []string
	for _, r := range roles {
		if r.Unknown == nil && r.isIn(command) {
			variables = append(variables, r.Name+"="+r.Value)
		}
	}
	return strings.Join(variables, " ")
}

// isIn reports whether a command has the role's name, and not only a longer name that begins with it.
func (r Role) isIn(command string) bool {
	return strings.Count(command, r.Name) > strings.Count(command, r.Name+"_")
}
