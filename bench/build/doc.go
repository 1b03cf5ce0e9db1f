// Package build builds binaries from two commits of a repository so that only the source code differs. Both builds use
// the same toolchain, the same flags and paths of the same length. Each binary can be linked with its functions in a
// new random order.
//
// The package does not run brokers or measure anything; package bench does.
//
// To use it:
//
//  1. Call Find to resolve both commits. To measure the working tree, call Snapshot or RequireClean.
//  2. Call NewBuilder with a directory for the source trees. The caller removes the directory afterwards.
//  3. Call Checkout for each commit, and then Link as often as needed.
//
// Invariants: git is run in one place (run_git.go), and its output does not depend on the user's configuration. The
// index, the working tree and the refs are never modified. Objects are added only by Snapshot, and if a partial clone
// lacks files of a commit that is being built. No process outlives the call that started it.
//
// Read next: run_git.go, repo.go, uncommitted_changes.go, checkout_compile.go, identical_binaries.go.
package build
