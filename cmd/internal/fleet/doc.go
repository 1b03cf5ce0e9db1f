// Package fleet connects the coordinator of a load with its agents. It does not split the load or merge results:
// package loadgen does that over the connections that this package provides.
//
// An agent reaches the coordinator in one of two ways:
//
//   - The agent dials the coordinator (Join). Both ends then prove that they hold the shared key; see sharedkey.go.
//   - The coordinator starts the agent as a process, locally or through ssh, and uses the process's standard input and
//     output (ServeStdio). No key is needed, because the pipes are private and ssh authenticates and encrypts.
//
// In both cases the agent sends its name and build, and then answers pings until the coordinator refuses the agent or
// starts the run. The pings let the coordinator tell a duplicate from the replacement of a dead agent.
//
// A Pool keeps its agents for many runs. The goroutine that calls Pool.Run owns the list of joined agents. The pool
// also has one goroutine that accepts connections, one for each handshake, ping and process, and two for each agent
// during a run. Pool.Close waits for all of them.
//
// On Kubernetes, Job renders the manifest, and Pack and Unpack carry the result directory through a pod's log.
//
// Read next: pool.go, lobby.go, then agent.go.
package fleet
