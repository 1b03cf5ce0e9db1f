package access

// Listing is a Policy with its entries in slices. It must not be modified. Other modules reach it through
// metadata.Image.Access, so its fields and methods are part of dyno's API.
type Listing struct {
	Stored
	policy *Policy
}

// Listing returns the policy with its entries in slices. The first call copies all entries.
func (p *Policy) Listing() *Listing {
	if p.listing.Load() == nil {
		p.listing.CompareAndSwap(nil, &Listing{*p.Stored(), p})
	}
	return p.listing.Load()
}

// Check returns ErrInvalid unless Apply could have produced the listing.
func (l *Listing) Check() error {
	_, err := l.Policy()
	return err
}

// HadUsers is like Policy.HadUsers.
func (l *Listing) HadUsers() bool { return l.policy.HadUsers() }

// Credential is like Policy.Credential.
func (l *Listing) Credential(user, mechanism string) (Credential, bool) {
	return l.policy.Credential(user, mechanism)
}

// QuotaOf is like Policy.QuotaOf.
func (l *Listing) QuotaOf(key, user, client string) (Quota, bool) {
	return l.policy.QuotaOf(key, &Identity{User: user}, client)
}

// Apply is like Policy.Apply.
func (l *Listing) Apply(c *Change) (*Listing, error) {
	next, err := l.policy.Apply(c)
	if err != nil {
		return nil, err
	}
	return next.Listing(), nil
}
