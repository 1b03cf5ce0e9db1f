package backend

import (
	"log/slog"

	"dyno/engine/coordinator"
)

// CoordinatorMemory holds the value of coordinator.Budget.Bytes for each kind of state.
type CoordinatorMemory struct{ Offsets, Members, TransactionalIDs, Transactions int64 }

// budgets holds the memory budgets of a node's coordinators.
type budgets struct{ offsets, members, ids, transactions *coordinator.Budget }

func newBudgets(m CoordinatorMemory, log *slog.Logger) budgets {
	budget := func(bytes int64, name, remedy string) *coordinator.Budget {
		return &coordinator.Budget{Bytes: bytes, Name: name, Remedy: remedy, Logger: log}
	}
	return budgets{
		offsets:      budget(m.Offsets, "offsets", "delete unused groups, lower offsets.retention.minutes"),
		members:      budget(m.Members, "members", "stop unused consumers"),
		ids:          budget(m.TransactionalIDs, "transactional_ids", "lower transactional.id.expiration.ms"),
		transactions: budget(m.Transactions, "transactions", "end transactions sooner"),
	}
}

// Budgets returns the memory budgets of the coordinators of groups and of transactions.
func (g *Groups) Budgets() []*coordinator.Budget {
	return []*coordinator.Budget{g.memory.offsets, g.memory.members, g.memory.ids, g.memory.transactions}
}
