package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
)

const (
	// blockedMargin is how long a transaction may outlast transaction.max.timeout.ms before it counts as hanging. The
	// margin gives a coordinator time to fail over and to abort the transaction.
	blockedMargin = time.Minute
	// transactionsShown and transactionTopicsShown limit the list of open transactions.
	transactionsShown      = 10
	transactionTopicsShown = 5
)

// describeTransactions returns the oldest of the given open transactions.
func describeTransactions(open map[string]txn.State, nowMS int64) (list []admin.Transaction) {
	for id, s := range open {
		t := admin.Transaction{ID: displayName(id), State: string(s.Phase), Topics: []string{},
			MoreTopics: max(0, len(s.Topics)-transactionTopicsShown)}
		if s.StartMS > 0 {
			t.AgeMS = max(0, nowMS-s.StartMS)
		}
		for _, topic := range s.Topics[:len(s.Topics)-t.MoreTopics] {
			t.Topics = append(t.Topics, topic.Topic)
		}
		list = append(list, t)
	}
	return oldestTransactions(list)
}

func oldestTransactions(list []admin.Transaction) []admin.Transaction {
	slices.SortFunc(list, func(a, b admin.Transaction) int {
		return cmp.Or(cmp.Compare(b.AgeMS, a.AgeMS), cmp.Compare(a.ID, b.ID))
	})
	return list[:min(len(list), transactionsShown)]
}

// listTransactions merges the open transactions of all coordinators.
func (a *assessment) listTransactions() {
	for _, r := range a.answers {
		a.OpenTransactions += r.OpenTransactions
		a.Transactions = append(a.Transactions, r.Transactions...)
	}
	a.Transactions = oldestTransactions(a.Transactions)
}

// checkLed checks what a partition's leader reports about transactions and log compaction.
func (a *assessment) checkLed(topic string, p ids.Partition, leader ids.NodeID) {
	led := a.led[topic][p]
	if b := led.Blocker; b.HeldMS > 0 && a.configs != nil &&
		b.HeldMS > a.configs.Broker("transaction.max.timeout.ms").Int()+blockedMargin.Milliseconds() {
		a.add(transactionHanging, "A transaction of producer %d has blocked %s/%d for at least %s. To end it, run: "+
			"kafka-transactions.sh --bootstrap-server HOST:PORT abort --topic %s --partition %d --start-offset %d",
			b.Producer, topic, p, formatSeconds(b.HeldMS/1000), topic, p, b.First)
	}
	if led.CompactionError != "" {
		a.add(compactionFailing, "Node %d cannot compact %s/%d: %s.", leader, topic, p, led.CompactionError)
	} else if c := led.Compacting; c.TookMS > 0 {
		a.add(compactionLong, "Node %d has been compacting %s/%d for %s, and has done %d %%.", leader, topic, p,
			formatSeconds(c.TookMS/1000), c.Percent)
	}
}
