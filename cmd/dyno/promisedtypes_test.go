package main

import (
	"dyno/cmd/internal/localcluster"
	"dyno/cmd/internal/nodeconfig"
)

// check/compat/record.sh copies promises_test.go into older commits, which declare these types in this package. That
// file therefore refers to the types by these names, and the aliases must stay in a separate file.
type (
	nodeFile    = nodeconfig.File
	clusterFile = localcluster.Manifest
)
