package adminhttp

import (
	"context"
	"net/http"
	"strings"

	"dyno/internal/access"
)

// anyone is the permission of a route that needs no login. The other routes need an operation on the cluster.
const anyone = access.Operation(-1)

// knowsUsers reports whether the node's users and ACLs are good enough for a request. A starting node has the users of
// its last run, which may be outdated. They must suffice for the status and for a forced recovery, because a node
// without a majority never finishes starting. The profiles wait until the metadata is current.
func (s *Server) knowsUsers(r *http.Request) bool {
	return s.parts.Load() != nil || s.Meta.IsOpen() && !strings.HasPrefix(r.URL.Path, "/debug/")
}

// guarded returns a handler that calls h only if the client may perform the operation on the cluster. Clients log in
// with HTTP Basic authentication, as users of the cluster.
func (s *Server) guarded(op access.Operation, h http.Handler) http.Handler {
	if op == anyone || s.Guard == nil || !s.Guard.Checks() {
		return h
	}
	// Refuse cross-site requests, because a browser would add the operator's stored password to them.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.Guard.Enforces() && !s.knowsUsers(r) {
			http.Error(w, s.Life.Progress(), http.StatusServiceUnavailable)
			return
		}
		host := access.HostOf(r.RemoteAddr)
		who := &access.Identity{User: access.Anonymous, Host: host}
		user, password, hasLogin := r.BasicAuth()
		var err error
		if hasLogin {
			ctx, cancel := context.WithTimeout(r.Context(), operationTimeout)
			defer cancel()
			who, err = s.Guard.CheckPassword(ctx, user, password, host)
		}
		if err != nil || !hasLogin && s.Guard.Enforces() {
			w.Header().Set("WWW-Authenticate", `Basic realm="dyno", charset="UTF-8"`)
			http.Error(w, "log in with the name and the password of a user of the cluster", http.StatusUnauthorized)
			return
		}
		if rights := s.Guard.Rights(who); !rights.Check(op, access.Cluster, access.ClusterName) {
			http.Error(w, "no ACL allows this user the operation "+op.String()+" on the cluster", http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	}))
}
