# Targets of dyno; `make help` lists them. Building, measuring and make test work offline once the modules are in Go's
# cache. The targets lint, prebuild, test-buckets, clients and conformance download more.

GO       ?= go
DYNO     := bin/dyno
# Sized for the memory and CPU of a two-core machine: one package is tested while the next compiles.
PROCS    ?= 2
FUZZTIME ?= 60s
CUTS     ?= 200
KILLS    ?= 50
SEEDS    ?= $(if $(filter age,$@),200,1000)
PREFIX   ?= /usr/local
DESTDIR  ?=
# Packages that have tests of ten seconds or more.
SLOW     ?= ./bench/... ./cmd/dyno ./engine ./engine/coordinator ./engine/enginetest ./engine/internal/diagnosis ./engine/internal/simulation ./engine/store ./check/clients ./check/compat/upgrade ./check/conformance ./internal/timeseries ./wal
# The number of packages that make test-slow runs at a time. Tests that start clusters need the machine to themselves.
SLOWPROCS ?= 1
# Extra build tags for the simulation of whole nodes. With SIMTAGS=mutants, make sim reuses the build of make mutants.
SIMTAGS  ?=
# Flags for one run of `make bench`, such as ARGS=--record.
ARGS     ?=
# Experiments run in full only if their results are recorded.
QUICK     = $(if $(findstring --record,$(ARGS)),,--quick)
# The commits of `make bench` and `make gate`, as flags.
COMMITS   = --base $(BASE) $(if $(HEAD),--head $(HEAD))

# Git sets these for its hooks: if they were passed on, git commands would use the hook's repository.
unexport GIT_DIR GIT_WORK_TREE GIT_COMMON_DIR GIT_INDEX_FILE GIT_OBJECT_DIRECTORY GIT_PREFIX

# Pinned linters, a Maven plugin, and an S3 server for tests. None of them is a dependency in go.mod.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ERRCHECK    := github.com/kisielk/errcheck@v1.30.0
INEFFASSIGN := github.com/gordonklaus/ineffassign@v0.2.0
COPY_JARS   := org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
S3SERVER    := github.com/versity/versitygw/cmd/versitygw@v1.12.0

# Packages that start goroutines or share memory. `make race` tests them.
CONCURRENT := ./wal/... ./engine/... ./cmd/internal/localcluster ./internal/proc ./loadgen/... ./bench/cell ./bench/counters/replay ./bench/micro \
	$(addprefix ./bench/internal/,benchmark compare lab machine process scenario)

# Packages with tests that need the build tag mutants. The names of these tests contain "Mutants". The slowest
# packages come first, so that they run while the other packages compile.
MUTATED := ./internal/access/ ./bench/counters/replay/ ./engine/enginetest/ ./wal/ ./engine/internal/reclaim/ ./engine/ ./engine/store/ ./engine/kafka/ ./engine/multiraft/ ./engine/partition/ ./engine/internal/txn/ ./engine/coordinator/ ./internal/mutant/

# An overlay that makes the Go runtime deterministic, for the simulation of whole nodes.
# Go refuses an overlay below its module cache, so SEEDED_GO reaches a toolchain that Go has downloaded through a link.
GO_ROOT       = $(shell $(GO) env GOROOT)
GO_DOWNLOADED = $(findstring $(shell $(GO) env GOMODCACHE)/,$(GO_ROOT))
GO_LINK      := $(CURDIR)/.cache/goroot
SEEDED_GO     = $(if $(GO_DOWNLOADED),GOROOT="$(GO_LINK)" PATH="$(GO_LINK)/bin:$$PATH" )$(GO)
SEEDED        = $(if $(GO_DOWNLOADED),mkdir -p .cache && ln -sfn "$(GO_ROOT)" "$(GO_LINK)" && )$(SEEDED_GO) run ./engine/internal/simulation/overlay .cache/overlay
OVERLAY := -overlay .cache/overlay/overlay.json
SIMULATED := ./engine/internal/simulation/

.DEFAULT_GOAL := help

##@ Measure

.PHONY: bench
bench: build ## benchmark a local cluster; with BASE=rev, compare the working tree (or HEAD=rev) with that commit
	$(if $(HEAD),$(if $(BASE),,$(error HEAD=$(HEAD) needs BASE=rev to compare with)))
	$(DYNO) $(if $(BASE),compare $(COMMITS),bench) --plain-progress $(ARGS)

.PHONY: gate
gate: build ## fail if the work per record grew or, with BASE=rev, if the working tree is slower; for exit codes, call bin/dyno gate
	$(if $(HEAD),$(if $(BASE),,$(error HEAD=$(HEAD) needs BASE=rev to compare with)))
	$(DYNO) gate $(if $(BASE),$(COMMITS) $(if $(HEAD),--check time)) --plain-progress $(ARGS)

.PHONY: compare-images
compare-images: build ## compare the images of BASE and HEAD on the cluster of kubectl; REGISTRY=example.com/dyno, ARGS="--rate 50k --agents 3"
	GO='$(GO)' BASE='$(BASE)' HEAD='$(HEAD)' REGISTRY='$(REGISTRY)' packaging/kubernetes/compare.sh $(ARGS)

# Six repetitions are the fewest that give a 95 % confidence interval for a median. To save time, batching omits A2.
.PHONY: claims
claims: build ## what does a lock cost, and what does batching gain? 9 minutes; ARGS=--record writes to results/
	$(DYNO) experiment rwlock --only headline --repetitions 6 --plain-progress $(ARGS)
	$(DYNO) experiment batching --only headline/A-origin,headline/B-unlocked,headline/C-events,headline/D-group-commit,headline/D2-not-nested,headline/E-timer,headline/F-natural --repetitions 6 --plain-progress $(ARGS)

# The experiments that need Apache Kafka run last, and only if KAFKA_HOME is set. Only root runs disk.
.PHONY: experiments
experiments: build build-peers ## smoke-test every experiment (--quick); ARGS=--record runs them in full and writes to results/
	names=$$($(DYNO) experiment --list) && for name in $$names; do \
		case $$name in compaction | disk | kafka | security | sustained | transactions) continue ;; esac; \
		$(DYNO) experiment $$name $(QUICK) --plain-progress $(ARGS) || exit 1; \
	done
	if [ "$$(id -u)" = 0 ]; then $(DYNO) experiment disk $(QUICK) --plain-progress $(ARGS); fi
	$(if $(KAFKA_HOME),$(DYNO) experiment kafka $(QUICK) --plain-progress $(ARGS))
	$(if $(KAFKA_HOME),$(DYNO) experiment security $(QUICK) --plain-progress $(ARGS))
	$(if $(KAFKA_HOME),$(DYNO) experiment sustained $(QUICK) --plain-progress $(ARGS))
	$(if $(KAFKA_HOME),$(DYNO) experiment transactions $(QUICK) --plain-progress $(ARGS))
	$(if $(KAFKA_HOME),$(DYNO) experiment compaction $(QUICK) --plain-progress $(ARGS))

.PHONY: scoreboard
scoreboard: build build-peers ## measure 20 figures beside Kafka and the floor, and write their pages; 2 hours, sudo and KAFKA_HOME; ARGS=--quick
	$(GO) build -o bin/scoreboard ./cmd/internal/scoreboard
	$(if $(findstring --pages,$(ARGS)),,$$([ "$$(id -u)" = 0 ] || echo sudo)) env KAFKA_HOME="$(KAFKA_HOME)" PATH="$$PATH:/usr/sbin" bin/scoreboard $(ARGS)

.PHONY: report
report: build ## list the results, or regenerate the report of DIR=results/…
	$(DYNO) report $(DIR) $(ARGS)

##@ Build and install

.PHONY: build
build: ## build bin/dyno, stamped with its commit
	@GO="$(GO)" sh packaging/build.sh $(DYNO) $(if $(BASE),-trimpath)

# Under sudo, go is often not in PATH. In that case, install the binary that the user has already built.
.PHONY: install
install: ## install dyno, its man pages and completions under PREFIX (/usr/local); DESTDIR is prepended
	@if command -v $(GO) >/dev/null; then $(MAKE) --no-print-directory build; else test -x $(DYNO) || { echo "neither $(GO) nor $(DYNO) was found: run make build first"; exit 1; }; fi
	mkdir -p "$(DESTDIR)$(PREFIX)/bin"
	install -m 755 $(DYNO) "$(DESTDIR)$(PREFIX)/bin/dyno"
	$(DYNO) share "$(DESTDIR)$(PREFIX)/share"

.PHONY: uninstall
uninstall: ## remove the files that make install put under PREFIX
	rm -f $(addprefix "$(DESTDIR)$(PREFIX)"/,bin/dyno share/bash-completion/completions/dyno share/zsh/site-functions/_dyno \
		share/fish/vendor_completions.d/dyno.fish share/man/man1/dyno.1 share/man/man1/dyno-*.1)

.PHONY: package
package: ## build archives and Debian packages of HEAD in bin/package
	packaging/package.sh

.PHONY: build-peers
build-peers: ## build bin/dyno-peers, a separate module that runs the systems that dyno is compared with
	cd bench/peers && $(GO) build -o ../../bin/dyno-peers .

.PHONY: prebuild
prebuild: ## fill Go's build cache for make race, make test-buckets and the tests of the other modules
	$(GO) build -p 1 -race ./engine/enginetest ./engine github.com/twmb/franz-go/pkg/kadm
	bin=$$(mktemp -d) && trap 'rm -rf "$$bin"' EXIT && GOBIN="$$bin" $(GO) install -p 1 $(S3SERVER)
	cd packaging/check && $(GO) vet -p 1 ./...
	cd bench/peers && $(GO) vet -p 1 ./...

.PHONY: clean
clean: ## remove build output and local results
	rm -rf bin results/local profiles/local

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Checks that CI runs in full

# Collecting garbage less often saves CPU time in the compiler, the linker, the linters and the tests.
test race lint mutants prebuild: export GOGC = 400

# The packages that wait longest start first. check/toolexec.sh explains how the tests and the compiler share the cores.
FIRST := ./engine ./cmd/dyno ./engine/gossip ./loadgen/... ./engine/backup ./check/... ./engine/internal/reclaim ./cmd/internal/... ./bench/internal/... ./wal
.PHONY: test
test: ## run all tests except the slow tests; PKGS=./wal/... selects packages, and RUN=regexp selects tests
	locks=$$(mktemp -d) && trap 'rm -rf "$$locks"' EXIT && \
	$(GO) run ./cmd/internal/testprogress $(GO) test -json -p $$(($(PROCS) + 3)) -parallel 6 -toolexec "\"$$PWD/check/toolexec.sh\" \"$$locks\"" -vet=off -timeout 10m $(if $(value RUN),-run '$(value RUN)') $(or $(PKGS),$(FIRST) ./...)

# The packages that have a file for a build tag. Without the tag seeded, vet reuses the build of make mutants.
TAGGED = $$(git grep -l '^//go:build $(1)' '*.go' | xargs dirname | sort -u | sed 's|^|./|')
.PHONY: lint
lint: ## run gofmt, go vet (also with build tags, and on the macOS build), staticcheck, errcheck and ineffassign
	@files=$$(git ls-files '*.go') && bad=$$(gofmt -l $$files) || exit 1; if [ -n "$$bad" ]; then echo "gofmt -w:"; echo "$$bad"; exit 1; fi
	$(GO) vet ./...
	$(GO) vet -tags mutants $(call TAGGED,mutants)
	$(GO) vet -tags "mutants seeded" $(call TAGGED,seeded)
	GOOS=darwin $(GO) vet $$(GOOS=darwin $(GO) list -f '{{range .GoFiles}}cmd/dyno/{{.}} {{end}}' ./cmd/dyno)
	$(GO) run $(STATICCHECK) ./...
	$(GO) run $(ERRCHECK) -ignoretests -exclude .errcheck ./...
	$(GO) run $(INEFFASSIGN) ./...

.PHONY: mutants
mutants: ## check that the tests and the gate catch injected bugs and injected extra work
	$(GO) test -p $(PROCS) -vet=off -count 1 -timeout 5m -run Mutants -tags mutants $(MUTATED)
	$(SEEDED)
	$(SEEDED_GO) test -vet=off -count 1 -timeout 40m -run Mutants -tags "mutants seeded" $(OVERLAY) $(SIMULATED)

.PHONY: test-buckets
test-buckets: ## test backup and restore against an S3 server; the first run builds the server in 150 CPU-seconds
	GOBIN="$(CURDIR)/bin" $(GO) install $(S3SERVER)
	DYNO_S3_SERVER="$(CURDIR)/bin/versitygw" $(GO) test -count 1 -timeout 5m -run 'TestS3$$' ./engine/backup

.PHONY: test-monitoring
test-monitoring: build ## test the alerts and the dashboard against a real cluster; needs prometheus and promtool
	cd packaging/check && DYNO="$(CURDIR)/$(DYNO)" $(GO) test -count 1 -timeout 10m -run 'TestOutages|TestPrometheus' .

##@ Checks that CI runs in part, and in full each night

# LONG is another name for ONLY.
.PHONY: test-slow
test-slow: ## run only the slow tests, named TestLong…; ONLY=regexp selects by the rest of the name
	DYNO_LONG=1 $(GO) test -p $(SLOWPROCS) -vet=off -count 1 -timeout 60m -run '^TestLong($(or $(ONLY),$(LONG)))' $(SLOW)

.PHONY: race
race: ## run the short form of the concurrent packages' tests under the race detector; RUN=regexp selects tests
	$(GO) test -race -short -vet=off -p $(PROCS) -timeout 60m -run '$(value RUN)' $(CONCURRENT)

# The simulation of Raft groups uses one core, so it runs beside the simulation of whole nodes, and reports last.
.PHONY: sim
sim: ## simulate clusters under faults with SEEDS (1000) seeds, or with one seed: SEED=n; PROGRESS=1 has only lasting faults
	$(SEEDED)
	$(if $(SEED),DYNO_SIM_SEED=$(SEED) DYNO_SIM_TRACE=300,DYNO_SIM_SEEDS=$(SEEDS)) $(GO) test -vet=off -count 1 -timeout 12h -v -run 'TestSim$$' ./engine/enginetest/ >.cache/sim-raft.txt 2>&1 & \
	$(if $(SEED),DYNO_SIM_SEED=$(SEED),DYNO_SIM_SEEDS=$(SEEDS)) DYNO_SIM_PROGRESS=$(PROGRESS) DYNO_SIM_DIR="$(CURDIR)/bin" $(SEEDED_GO) test -vet=off -count 1 -timeout 12h -v -tags "seeded $(SIMTAGS)" $(OVERLAY) -run '$(if $(SEED),TestSim$$,TestSim$$|TestSameTrace)' $(SIMULATED); \
	status=$$?; wait $$! || status=1; $(if $(SEED),cat,grep -v -e '^=== RUN' -e ' --- PASS' -e ' steps. faults ') .cache/sim-raft.txt; exit $$status

.PHONY: age
age: ## check that the resources of nodes level off as they age, with SEEDS (200) seeds; SEED=n prints the figures of one; KINDS selects workloads
	$(SEEDED)
	$(if $(SEED),DYNO_SIM_SEED=$(SEED),DYNO_SIM_SEEDS=$(SEEDS)) DYNO_AGE_KINDS='$(KINDS)' DYNO_SIM_DIR="$(CURDIR)/bin" $(SEEDED_GO) test -vet=off -count 1 -timeout 12h -v -tags "seeded $(SIMTAGS)" $(OVERLAY) -run 'TestAge$$' $(SIMULATED)

##@ Checks that run each night

.PHONY: test-long
test-long: ## run the tests of make test with more cases, all slow tests, and the engine with a 1 MiB WAL
	DYNO_LONG=1 $(GO) test -p $(PROCS) -count 1 -timeout 60m ./...
	DYNO_SMALL_LOG=1 $(GO) test -count 1 -timeout 20m ./engine

.PHONY: test-shipped
test-shipped: ## compare HEAD's service, image and file systems with a plain run in QEMU; needs root; ONLY="service xfs" selects
	TARGETS=linux/amd64 GO='$(GO)' packaging/package.sh
	GO='$(GO)' cmd/internal/shipped/boot.sh bin/package/dyno_*_amd64.deb $(ONLY)

.PHONY: crash
crash: mutants ## simulate CUTS (200) power cuts, kill a broker KILLS (50) times, and run the mutants
	DYNO_CRASH_SEEDS=$(CUTS) $(GO) test -count 1 -timeout 30m -run 'Crash|PowerCut' ./engine/ ./engine/store/ ./engine/internal/reclaim/ ./wal/...
	DYNO_LONG=1 DYNO_KILLS=$(KILLS) $(GO) test -count 1 -timeout 30m -run Crash -v ./cmd/dyno/

.PHONY: crash-groups
crash-groups: ## run consumer groups for ten minutes while a broker is killed every ten seconds
	DYNO_LONG=1 DYNO_KILLS=60 $(GO) test -count 1 -timeout 25m -run 'KillGroups$$' -v ./cmd/dyno/

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (60s) each
	@targets=$$(git grep --untracked -o '^func Fuzz[A-Za-z0-9_]*' '*_test.go') || exit 1; \
	echo "$$targets" | sed 's|/[^/]*:func||' | while read -r dir target; do \
		echo "fuzz ./$$dir $$target"; \
		$(GO) test -vet=off -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x "./$$dir" </dev/null || exit 1; \
	done

.PHONY: stress
stress: ## repeat the tests for TIME (10m) next to BUSY busy loops (one per core); PKGS and RUN select tests
	$(GO) build -o bin/stress ./cmd/internal/stress
	bin/stress $(if $(TIME),-time '$(TIME)') $(if $(BUSY),-busy '$(BUSY)') -run '$(value RUN)' $(or $(PKGS),./...)

.PHONY: clients
clients: build ## run Kafka clients and their own test suites; ARGS="java sarama-tests" selects clients
	$(GO) run ./check/clients $(DYNO) bin/clients $(ARGS)

# Apache Kafka for make conformance: the distribution in KAFKA_HOME if that is set, otherwise jars from Maven.
KAFKA := $(or $(KAFKA_HOME),$(CURDIR)/bin/kafka)

.PHONY: conformance
conformance: build-peers ## compare dyno's responses with Apache Kafka's on one and three nodes; ARGS="-seeds 2000", -seed N, -rewrite
	$(if $(KAFKA_HOME),,mvn -q -B -f check/conformance/pom.xml $(COPY_JARS) -DoutputDirectory="$(KAFKA)/libs")
	KAFKA_HOME="$(KAFKA)" $(GO) test -count 1 -timeout 2h -v -run Live ./check/conformance -peers "$(CURDIR)/bin/dyno-peers" $(ARGS)

##@ Checks to run by hand

.PHONY: test-kubernetes
test-kubernetes: build ## follow docs/kubernetes.md with IMAGE on the cluster of kubectl; SMALL=1 fits one machine, SECURE=1 adds TLS and ACLs, DEPLOYMENTS=n only deploys
	IMAGE='$(IMAGE)' SMALL='$(SMALL)' SECURE='$(SECURE)' DEPLOYMENTS='$(DEPLOYMENTS)' packaging/kubernetes/test.sh

.PHONY: same
same: ## check that the output and reports for all recorded results are the same as at BASE=rev
	bench/same.sh $(BASE) $(ARGS)
