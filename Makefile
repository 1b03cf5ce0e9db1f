# Targets of dyno; `make help` lists them. Everything works offline once the
# modules are in Go's cache.

GO       ?= go
DYNO     := bin/dyno
# Memory and CPU of two cores: one package's tests beside the compiler of the next.
PROCS    ?= 2
FUZZTIME ?= 60s
CUTS     ?= 200
KILLS    ?= 50
SEEDS    ?= 1000
PREFIX   ?= /usr/local
DESTDIR  ?=
# Packages that have tests of ten seconds or more.
SLOW     ?= ./bench/... ./cmd/dyno ./internal/compat/upgrade
# Flags for one run of `make bench`, such as ARGS=--record.
ARGS     ?=
# Experiments run in full where their results are recorded.
QUICK     = $(if $(findstring --record,$(ARGS)),,--quick)
# The commits of `make bench` and `make gate`, as flags.
COMMITS   = --base $(BASE) $(if $(HEAD),--head $(HEAD))

# Git sets these for its hooks: a git that is started here would work on that repository.
unexport GIT_DIR GIT_WORK_TREE GIT_COMMON_DIR GIT_INDEX_FILE GIT_OBJECT_DIRECTORY GIT_PREFIX

# How bin/dyno learns its commit. Go looks for a directory .git: where it is a file, as in a linked worktree or
# a submodule, Go finds no commit, or that of the repository around; and it asks nobody where the user's GOFLAGS
# forbid it. Then a flag tells it (bench/record), which is written into the program unless paths are trimmed.
# Otherwise a program that compares commits is compiled as they will be: all that they share is, only once.
UNASKED   = $(findstring -buildvcs=false,$(shell $(GO) env GOFLAGS))
TOLD      = $(if $(wildcard .git/.),$(UNASKED),$(wildcard .git))
TRIM      = $(if $(BASE),-trimpath)
STAMP     = $(if $(TOLD),-buildvcs=false -trimpath=false -ldflags="-X dyno/bench/record.commit=$$(git rev-parse --verify --quiet HEAD 2>/dev/null)$$(git status --porcelain --untracked-files=normal 2>/dev/null | sed -n '1s/.*/+dirty/p')",$(TRIM))
# Go itself asks git for changes: a new file is one, whatever the user has git show.
NEW_FILES = n=$${GIT_CONFIG_COUNT:-0}; env GIT_CONFIG_COUNT=$$((n + 1)) GIT_CONFIG_KEY_$$n=status.showUntrackedFiles GIT_CONFIG_VALUE_$$n=normal

# A first build compiles for minutes, so every 50th package that go build -v names is told. All else that it says is an
# error or a download. The compiler leaves its garbage, up to a GiB, which saves an eighth of the CPU time.
COUNTED   = { n=0; while IFS= read -r line; do case $$line in built) exit 0 ;; *[!A-Za-z0-9./_-]*) printf "%s\n" "$$line" >&2 ;; \
	*) n=$$((n + 1)); [ $$n != 50 ] || all=$$($(GO) list -deps ./cmd/dyno | wc -l); \
	[ $$((n % 50)) != 0 ] || echo "  compiled $$n packages, of $$all at most" ;; esac; done; exit 1; }

# Pinned linters, and a server for tests; they are built from the module cache, not from go.mod.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ERRCHECK    := github.com/kisielk/errcheck@v1.30.0
INEFFASSIGN := github.com/gordonklaus/ineffassign@v0.2.0
COPY_JARS   := org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
S3SERVER    := github.com/versity/versitygw/cmd/versitygw@v1.8.0

# Packages that start goroutines or share memory: what `make race` runs.
CONCURRENT := ./wal/... ./engine/... ./internal/hosting ./internal/reclaim ./loadgen/... ./bench/cell ./bench/counters/replay ./bench/micro \
	$(addprefix ./bench/internal/,benchmark cluster compare load machine process scenario)

# Packages with tests that need the tag mutants; their names have Mutants in them.
MUTATED := ./wal/ ./engine/ ./engine/store/ ./internal/reclaim/ ./engine/enginetest/ ./engine/kafka/ ./engine/multiraft/ ./engine/partition/ ./bench/internal/compare/ ./bench/counters/replay/

# A runtime that leaves nothing to chance, for the simulation of whole nodes.
SEEDED   = $(GO) run ./engine/internal/simulation/overlay .cache/overlay
OVERLAY := -overlay .cache/overlay/overlay.json
SIMULATED := ./engine/internal/simulation/

.DEFAULT_GOAL := help

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

.PHONY: build
build: ## build bin/dyno, which knows its commit
	@$(if $(UNASKED),,if [ -e .git ] && command -v git >/dev/null; then git rev-parse --git-dir >/dev/null; fi) # what git refuses, it says here
	@echo "$(GO) build -o $(DYNO) ./cmd/dyno"
	@{ $(NEW_FILES) GOGC=off GOMEMLIMIT=1GiB $(GO) build -v $(STAMP) -o $(DYNO) ./cmd/dyno 2>&1 && echo built; } | $(COUNTED)

# A root without Go, as sudo makes one, installs what its user has built.
.PHONY: install
install: ## install dyno, its man pages and completions below PREFIX (/usr/local), or below DESTDIR first
	@if command -v $(GO) >/dev/null; then $(MAKE) --no-print-directory build; else test -x $(DYNO) || { echo "no $(GO) here, and no $(DYNO): run make build first"; exit 1; }; fi
	mkdir -p "$(DESTDIR)$(PREFIX)/bin"
	install -m 755 $(DYNO) "$(DESTDIR)$(PREFIX)/bin/dyno"
	$(DYNO) share "$(DESTDIR)$(PREFIX)/share"

.PHONY: uninstall
uninstall: ## remove what make install put below PREFIX
	rm -f $(addprefix "$(DESTDIR)$(PREFIX)"/,bin/dyno share/bash-completion/completions/dyno share/zsh/site-functions/_dyno \
		share/fish/vendor_completions.d/dyno.fish share/man/man1/dyno.1 share/man/man1/dyno-*.1)

.PHONY: package
package: ## make archives and Debian packages of the commit checked out, below bin/package
	packaging/package.sh

.PHONY: build-peers
build-peers: ## build bin/dyno-peers: what dyno is compared with, a module of its own
	cd bench/peers && $(GO) build -o ../../bin/dyno-peers .

.PHONY: test
test: ## run every test that ends soon (vet is `make lint`): under 5 minutes on 2 cores, with nothing compiled before
	$(GO) test -p $(PROCS) -parallel 4 -vet=off -timeout 10m ./...

.PHONY: test-long
test-long: ## run every test with its long settings, and the engine's on logs of 1 MiB
	DYNO_LONG=1 $(GO) test -p $(PROCS) -count 1 -timeout 60m ./...
	DYNO_SMALL_LOG=1 $(GO) test -count 1 -timeout 20m ./engine

.PHONY: test-slow
test-slow: ## run the tests of ten seconds or more, which make test leaves out; LONG=regexp: these
	DYNO_LONG=1 $(GO) test -p 1 -count 1 -timeout 15m -run '^TestLong($(LONG))' $(SLOW)

.PHONY: stress
stress: ## repeat the tests for TIME (10m) beside BUSY busy loops (one a core); PKGS=packages, RUN=regexp: these
	$(GO) build -o bin/stress ./cmd/internal/stress
	bin/stress $(if $(TIME),-time '$(TIME)') $(if $(BUSY),-busy '$(BUSY)') -run '$(value RUN)' $(or $(PKGS),./...)

.PHONY: test-buckets
test-buckets: ## back up to an S3 server and restore from it; the first time it builds the server for 150 CPU-seconds
	GOBIN="$(CURDIR)/bin" $(GO) install $(S3SERVER)
	DYNO_S3_SERVER="$(CURDIR)/bin/versitygw" $(GO) test -count 1 -timeout 5m -run 'TestS3$$' ./internal/backup

.PHONY: clients
clients: build ## run Kafka clients and their own test suites; ARGS="java sarama-tests" runs these
	$(GO) run ./internal/clients $(DYNO) bin/clients $(ARGS)

# Apache Kafka for make conformance: an unpacked distribution, or else its jars from Maven.
KAFKA := $(or $(KAFKA_HOME),$(CURDIR)/bin/kafka)

.PHONY: conformance
conformance: build-peers ## compare dyno's answers with Apache Kafka's, on one node and on three; ARGS="-seeds 2000", -seed N, -rewrite
	$(if $(KAFKA_HOME),,mvn -q -B -f internal/conformance/pom.xml $(COPY_JARS) -DoutputDirectory="$(KAFKA)/libs")
	KAFKA_HOME="$(KAFKA)" $(GO) test -count 1 -timeout 2h -v -run Live ./internal/conformance -peers "$(CURDIR)/bin/dyno-peers" $(ARGS)

.PHONY: race
race: ## run the tests of the concurrent packages under the race detector; RUN=regexp: these
	$(GO) test -race -short -p $(PROCS) -timeout 20m -run '$(value RUN)' $(CONCURRENT)

.PHONY: lint
lint: ## gofmt, go vet (for macOS, too, what it has), staticcheck, errcheck, ineffassign
	@files=$$(git ls-files '*.go') && bad=$$(gofmt -l $$files) || exit 1; if [ -n "$$bad" ]; then echo "gofmt -w:"; echo "$$bad"; exit 1; fi
	$(GO) vet ./...
	GOOS=darwin $(GO) vet $$(GOOS=darwin $(GO) list -f '{{range .GoFiles}}cmd/dyno/{{.}} {{end}}' ./cmd/dyno)
	$(GO) run $(STATICCHECK) ./...
	$(GO) run $(ERRCHECK) -ignoretests -exclude .errcheck ./...
	$(GO) run $(INEFFASSIGN) ./...

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (60s) each
	@for pkg in $$($(GO) list ./...); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
			echo "fuzz $$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x $$pkg || exit 1; \
		done; \
	done

.PHONY: sim
sim: ## simulate clusters under faults from SEEDS (1000) seeds, or one: SEED=n
	$(if $(SEED),DYNO_SIM_SEED=$(SEED) DYNO_SIM_TRACE=300,DYNO_SIM_SEEDS=$(SEEDS)) $(GO) test -count 1 -timeout 12h -v -run 'TestSim$$' ./engine/enginetest/
	$(SEEDED)
	$(if $(SEED),DYNO_SIM_SEED=$(SEED),DYNO_SIM_SEEDS=$(SEEDS)) DYNO_SIM_DIR="$(CURDIR)/bin" $(GO) test -count 1 -timeout 12h -v -tags seeded $(OVERLAY) -run '$(if $(SEED),TestSim$$,TestSim$$|TestSameTrace)' $(SIMULATED)

.PHONY: crash
crash: mutants ## cut the power CUTS (200) times, kill a broker KILLS (50) times, run the mutants
	DYNO_CRASH_SEEDS=$(CUTS) $(GO) test -count 1 -timeout 30m -run 'Crash|PowerCut' ./engine/ ./engine/store/ ./internal/reclaim/ ./wal/...
	DYNO_LONG=1 DYNO_KILLS=$(KILLS) $(GO) test -count 1 -timeout 30m -run Crash -v ./cmd/dyno/

.PHONY: crash-groups
crash-groups: ## consumer groups for ten minutes, in which a broker is killed every ten seconds
	DYNO_LONG=1 DYNO_KILLS=60 $(GO) test -count 1 -timeout 25m -run 'KillGroups$$' -v ./cmd/dyno/

.PHONY: gate
gate: build ## stop a commit that does more work for a record; with BASE=rev also one that is slower. Scripts call bin/dyno gate, for its exit codes
	$(if $(HEAD),$(if $(BASE),,$(error HEAD=$(HEAD) is compared with BASE=rev: name both)))
	$(DYNO) gate $(if $(BASE),$(COMMITS) $(if $(HEAD),--check time)) $(ARGS)

.PHONY: mutants
mutants: ## show that the tests and the gate fail for code that lacks a guarantee or does more than it must
	$(GO) test -p $(PROCS) -count 1 -timeout 5m -run Mutants -tags mutants $(MUTATED)
	$(SEEDED)
	$(GO) test -count 1 -timeout 10m -run Mutants -tags "mutants seeded" $(OVERLAY) $(SIMULATED)

.PHONY: bench
bench: build ## measure an embedded cluster; with BASE=rev [HEAD=rev]: compare two commits
	$(if $(HEAD),$(if $(BASE),,$(error HEAD=$(HEAD) is compared with BASE=rev: name both)))
	$(if $(BASE),$(DYNO) compare $(COMMITS) $(ARGS),$(DYNO) bench $(ARGS))

.PHONY: experiments
experiments: build build-peers ## see that every experiment runs (--quick); ARGS=--record runs them in full and writes under results/
	for name in raft-version fsync replication transport recovery idle groups growth acks partitions latency-throughput rwlock batching; do $(DYNO) experiment $$name $(QUICK) $(ARGS) || exit 1; done
	$(if $(KAFKA_HOME),$(DYNO) experiment kafka $(QUICK) $(ARGS))
	$(if $(KAFKA_HOME),$(DYNO) experiment sustained $(QUICK) $(ARGS))

.PHONY: report
report: build ## list the results, or draw the report of DIR=results/… again
	$(DYNO) report $(DIR) $(ARGS)

.PHONY: same
same: ## show that the lab says and draws the same of all recorded results as at BASE=rev
	bench/same.sh $(BASE) $(ARGS)

.PHONY: clean
clean: ## remove what was built, and local results
	rm -rf bin results/local profiles/local
