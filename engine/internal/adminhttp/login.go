package adminhttp

import (
	"net/http"

	"dyno/internal/access"
)

// anyone is the permission of a route that needs no login. The other routes need an operation on the cluster.
const anyone = access.Operation(-1)

// guarded returns a handler that calls h only if the client may perform the operation on the cluster. Clients log in
// with HTTP Basic authentication, as users of the cluster.
func (s *Server) guarded(op access.Operation, h http.Handler) http.Handler {
	if op == anyone || s.Guard == nil || !s.Guard.Checks() {
		return h
	}
	// A browser repeats a login by itself, even for a request that a page of another site has made.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := access.HostOf(r.RemoteAddr)
		who := &access.Identity{User: access.Anonymous, Host: host}
		user, password, hasLogin := r.BasicAuth()
		var err error
		if hasLogin {
			who, err = s.Guard.CheckPassword(r.Context(), user, password, host)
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
