package multiraft

// Polling workers exist for an experiment (Config.Poll). They differ from normal workers only in when they read the
// mailbox:
//
//   - Proposals, peer messages, ticks and calls wait for the next poll.
//   - A completed append is handled immediately, because the broker that the experiment models waits for its disk
//     without starting a new poll.
//
// So a proposal waits for one poll in a group with one voter. With more voters it waits for three polls: at the leader,
// at a follower, and at the leader again.

// poll waits until the poll interval has elapsed and takes the mailbox's whole contents. If a log append completes
// first, poll takes only the completed appends.
func (w *worker) poll() {
	select {
	case <-w.pollTicker.C:
		w.counts.polls.Add(1)
		w.in = w.box.take(w.in, false)
	case <-w.box.appendDone:
		w.in = w.box.takeDone(w.in)
	}
}

// takeDone takes the completed appends and leaves everything else in the mailbox.
func (b *mailbox) takeDone(empty inbox) inbox {
	b.mu.Lock()
	defer b.mu.Unlock()
	empty.done, b.in.done = b.in.done, empty.done
	return empty
}
