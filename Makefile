# Needs Go, git and make. The tools are built into bin/, in the versions given here.
# CONTRIBUTING.md says what each target is for, and what else it needs.

VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
BIN     := $(CURDIR)/bin
LDFLAGS := -s -w -X github.com/homeiac/homelab/internal/sys/version.version=$(VERSION)

# Programs, tests and linters compile with the same settings, so that they share the build cache, also across
# checkouts. grpcnotrace omits gRPC's unused debug pages. A command with its own -tags must repeat that tag.
export CGO_ENABLED := 0
export GOFLAGS := $(GOFLAGS) -trimpath -tags=grpcnotrace
# Add the programs that make test-deps installs. Mosquitto is in /usr/sbin.
export PATH := $(BIN)/deps/bin:$(PATH):/usr/sbin

BUF_VERSION                := v1.76.0
PROTOC_GEN_GO_VERSION      := v1.36.12
PROTOC_GEN_GO_GRPC_VERSION := v1.6.2
GOLANGCI_LINT_VERSION      := v2.16.0
NFPM_VERSION               := v2.49.1
CYCLONEDX_GOMOD_VERSION    := v1.10.0
DEADCODE_VERSION           := v0.54.0
GOTESTSUM_VERSION          := v1.13.0
GOVULNCHECK_VERSION        := v1.11.0
CRICTL_VERSION             := v1.34.0
LOCAL_PATH_VERSION         := v0.0.37

BUF                := bin/.buf-$(BUF_VERSION)
PROTOC_GEN_GO      := bin/.protoc-gen-go-$(PROTOC_GEN_GO_VERSION)
PROTOC_GEN_GO_GRPC := bin/.protoc-gen-go-grpc-$(PROTOC_GEN_GO_GRPC_VERSION)
GOLANGCI_LINT      := bin/.golangci-lint-$(GOLANGCI_LINT_VERSION)
NFPM               := bin/.nfpm-$(NFPM_VERSION)
CYCLONEDX_GOMOD    := bin/.cyclonedx-gomod-$(CYCLONEDX_GOMOD_VERSION)
DEADCODE           := bin/.deadcode-$(DEADCODE_VERSION)
GOTESTSUM          := bin/.gotestsum-$(GOTESTSUM_VERSION)
GOVULNCHECK        := bin/.govulncheck-$(GOVULNCHECK_VERSION)
CRICTL             := bin/.crictl-$(CRICTL_VERSION)
LOCAL_PATH         := bin/.local-path-provisioner-$(LOCAL_PATH_VERSION)

.PHONY: all build dist dist-all dist-check publish install uninstall tools generate check-generated check-breaking releases \
	web-assets screenshots lint lint-scripts test test-race test-long sweep test-deps fuzz e2e e2e-system ci \
	release-check release-parts e2e-releases e2e-slow dist-check-all \
	kubernetes-programs e2e-kubernetes e2e-kubernetes-rolling e2e-kubernetes-quick-start bench-kubernetes nightly vulncheck bench soak years demo demo-as-nobody scenarios clean

all: generate lint test test-long

build:
	go build -ldflags '$(LDFLAGS)' -o bin/ ./cli/hlctl ./agent/hl-agent ./controller/hl-controller ./lab/hl-lab

# Build into dist/: the package for Proxmox VE hosts, and hlctl for this machine, both alone and with that package.
dist: $(NFPM)
	VERSION='$(VERSION)' deploy/packages/build.sh

# Build all release files for every platform, with bills of materials.
dist-all: $(NFPM) $(CYCLONEDX_GOMOD)
	VERSION='$(VERSION)' deploy/packages/build.sh all

# Create a GitHub release from the files that dist-all built from a tag.
publish:
	VERSION='$(VERSION)' deploy/packages/publish.sh

# Install hlctl below PREFIX, with the package that hlctl hosts add installs on a host.
PREFIX := $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)
install: $(NFPM)
	VERSION='$(VERSION)' deploy/packages/build.sh install
	PREFIX='$(PREFIX)' deploy/packages/install.sh

uninstall:
	rm -f '$(PREFIX)'/bin/hlctl '$(PREFIX)'/lib/homelab/hlctl '$(PREFIX)'/lib/homelab/homelab_*.deb \
		'$(PREFIX)'/share/man/man1/hlctl.1 '$(PREFIX)'/share/man/man1/hlctl-*.1 '$(PREFIX)'/share/bash-completion/completions/hlctl

# Check that dist is complete, and identical when built in two folders. dist-check-all checks dist-all.
dist-check: build $(NFPM) $(GOTESTSUM)
	deploy/packages/twice.sh dist -skip '$(release_check)'

generate: $(BUF) $(PROTOC_GEN_GO) $(PROTOC_GEN_GO_GRPC)
	bin/buf generate

# Fails if a file in gen/ is outdated, missing or left over.
check-generated: generate
	git diff --exit-code -- gen
	@left=$$(git ls-files --others --exclude-standard -- gen); \
	if [ -n "$$left" ]; then echo "generated but not checked in:"; echo "$$left"; exit 1; fi

# Fails if the protos are incompatible with the last release.
check-breaking: $(BUF)
	proto/breaking.sh

# Build the last release into bin/releases/. A test that needs another release builds it.
releases:
	test/build-release.sh "$$(tail -n 1 test/releases.txt)"

# The JavaScript library of the web pages, unmodified from npm.
IDIOMORPH := idiomorph@0.8.0
IDIOMORPH_SHA256 := 4cbd535caf7663a51eda9bce6595371c384fc430d54b8d414e29a61167f19f96
web-assets:
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
	npm pack --silent --pack-destination "$$dir" $(IDIOMORPH) >/dev/null && tar xzf "$$dir"/*.tgz -C "$$dir" && \
	echo '$(IDIOMORPH_SHA256)  '"$$dir"/package/dist/idiomorph.min.js | sha256sum --check --quiet && \
	cp "$$dir"/package/dist/idiomorph.min.js internal/present/web/static/idiomorph.js

# Take the screenshots of docs/reference/monitoring.md in a lab. Needs Chromium.
screenshots: build
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && mkdir -p docs/images && \
	SCREENSHOTS="$$dir" go test -tags grpcnotrace,e2e -count 1 -run '^TestDashboardFollows' ./test/e2e && \
	for scheme in light dark; do cp "$$dir/problem-1440-$$scheme.png" "docs/images/dashboard-$$scheme.png"; done

# Packages that only tests use, so no program needs to call their functions. The pattern excludes cli/selftest.
test_support := ^(test|[^:]*[^f]test|lab/wan)/

# A script without a #! line is sent to sh as text.
scripts = $(shell git ls-files --cached --others --exclude-standard '*.sh') .ci/run $(addprefix deploy/packages/,postinst postrm prerm)
lint-scripts:
	@command -v shellcheck >/dev/null && command -v actionlint >/dev/null || \
		{ echo "make lint needs shellcheck and actionlint on PATH. make test-deps installs them"; exit 1; }
	@shellcheck $$(grep -l '^#!' $(scripts)) && shellcheck --shell=sh $$(grep -L '^#!' $(scripts))
	actionlint

lint: lint-scripts $(BUF) $(GOLANGCI_LINT) $(DEADCODE)
	bin/buf lint
	bin/buf format --diff --exit-code
	@unformatted=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go' ':!gen')); \
	if [ -n "$$unformatted" ]; then echo "not gofmt'ed:"; echo "$$unformatted"; exit 1; fi
	go vet ./...
	go vet -tags grpcnotrace,e2e,bench,soak,dist,manual,kubernetes ./...
	bin/golangci-lint run ./...
	bin/golangci-lint run --enable-only lll --new-from-rev "$$(tail -n 1 test/releases.txt)" ./...
	@all=$$(bin/deadcode ./...) || exit 1; \
	dead=$$(echo "$$all" | grep -vE '$(test_support)'); \
	if [ -n "$$dead" ]; then echo "no program calls:"; echo "$$dead"; exit 1; fi

# named FILE is a pattern for the tests that a file names.
named = ^($(shell grep '^Test' $(1) | paste -sd '|' -))$$
long = $(call named,test/long.txt)
release_check = $(call named,test/release-check.txt)

# Random tests use a fixed seed, so that only a code change can make them fail. make nightly uses other seeds.
test test-race test-long: export RAPID_SEED = 1
# The compiler, the linker and the linters are faster when they collect garbage less often. For tests, see test/thrifty.sh.
build tools releases lint fuzz dist-check: export GOGC = 400

# unit_tests NAME, A COMMAND THAT LISTS PACKAGES, FLAGS. Tests of the lab wait a lot, so more than one package for each core runs at once.
# The timeout is only meant for tests that hang. It is long because the first package shares the cores with all others.
unit_tests = test/run.sh $(1) --format pkgname --packages "$$($(2) | tr '\n' ' ')" -- -vet=off -p 4 -timeout 30m $(3)
# These packages take longest, and mostly wait. They start first, so that none of them runs alone at the end.
all_packages := go list ./controller ./lab/pve ./agent/driver/proxmox ./agent ./test ./agent/image ./...
# These packages start no goroutine, so the race detector has nothing to find.
sequential := ./controller/plan/... ./controller/resolve ./internal/spec ./internal/guestos/cloudinit/... ./internal/pve/parse

test: $(GOTESTSUM)
	@echo "The tests take about three minutes on 2 cores, and longer if Go must compile first. Longer ones: make e2e"
	@$(call unit_tests,test,$(all_packages),-skip '$(long)')

# The agent's tests run simulated hosts and guests without the race detector. The lab's own tests cover them with it.
test-race: export HOMELAB_SIMULATOR = $(BIN)/hl-lab
test-race: export GORACE = atexit_sleep_ms=0
test-race: build $(GOTESTSUM)
	@CGO_ENABLED=1 $(call unit_tests,test-race,$(all_packages) | grep -vxF "$$(go list $(sequential))",-race -gcflags=all=-dwarf=false -skip '$(long)')

long_packages = grep -rlE --include '*_test.go' '^func $(long:^%$$=%)\b' . | sed 's|/[^/]*$$||' | sort -u
test-long: $(GOTESTSUM)
	@$(call unit_tests,test-long,$(long_packages),-run '$(long)')

# Test each disruptive command and each handler of the agent, with a fault injected at each step and call in turn.
sweep: export SWEEP = all
sweep: $(GOTESTSUM)
	@$(call unit_tests,sweep,go list ./agent ./test/years,-count 1 -run '^TestSweep')

test-deps:
	test/deps.sh

# Fuzz each parser of untrusted input for a fixed number of inputs. FUZZTIMES=20 tries twenty times as many.
# New inputs are not minimised, because that can take a minute each. make test runs the inputs that were found before.
FUZZTIMES := 1
fuzz_one = go test ./$(1) -run '^$$' -fuzz '^$(2)$$' -fuzztime $$(($(3) * $(FUZZTIMES)))x -fuzzminimizetime 1x
fuzz:
	$(call fuzz_one,agent/image,FuzzChecksumList,3000)
	$(call fuzz_one,agent/image,FuzzHead,3000)
	$(call fuzz_one,agent/image,FuzzUnpack,4000)
	$(call fuzz_one,internal/spec,FuzzParse,3000)
	$(call fuzz_one,agent/driver/proxmox/args,FuzzCreate,5000)
	$(call fuzz_one,internal/pve/parse,FuzzVM,6000)
	$(call fuzz_one,internal/pve/parse,FuzzOutputs,3000)
	$(call fuzz_one,cli/setup,FuzzDotenv,750)
	$(call fuzz_one,cli/setup,FuzzFromHosts,1000)
	$(call fuzz_one,internal/config,FuzzParse,10000)
	$(call fuzz_one,internal/link/gossip,FuzzMeta,4000)
	$(call fuzz_one,internal/k3s,FuzzParseProbe,6000)
	$(call fuzz_one,internal/k3s,FuzzGuestTexts,4000)
	$(call fuzz_one,internal/pve/mark,FuzzMark,15000)
	$(call fuzz_one,internal/pve/vma,FuzzArchive,500)
	$(call fuzz_one,internal/pve/vma,FuzzIndex,1500)
	$(call fuzz_one,internal/link/pki,FuzzParseToken,6000)
	$(call fuzz_one,internal/link/rpc,FuzzTrust,4000)

e2e: test-long e2e-system

# system_tests NAME, FLAGS. They run real processes from bin/.
system_tests = test/run.sh $(1) --format testname --packages ./test/e2e -- -tags grpcnotrace,e2e -vet=off -count 1 -timeout 88m $(2)

e2e-system: build releases $(NFPM) $(GOTESTSUM)
	@$(call system_tests,e2e,-skip '$(release_check)')

# A share of e2e-system, for a machine of its own. % is the first letter of the tests' names.
e2e-system-%: build releases $(NFPM) $(GOTESTSUM)
	@$(call system_tests,$@,-run '^Test[$*]' -skip '$(release_check)')

kubernetes-programs: build $(CRICTL) $(LOCAL_PATH)
	test/deps.sh kubernetes
	go build -tags grpcnotrace,kubernetes -ldflags '-s -w' -o bin/kubernetes/ ./test/kubernetes/...

# kubernetes_tests FLAGS. They run on real Kubernetes in containers; see docs/developers/kubernetes.md.
kubernetes_tests = test/run.sh $@ --format testname --packages ./test/kubernetes -- -tags grpcnotrace,kubernetes -vet=off -count 1 -timeout 3h $(1)

# RUN=PATTERN selects tests.
e2e-kubernetes: kubernetes-programs $(GOTESTSUM)
	@$(call kubernetes_tests,-run '$(RUN)')

# % is the first letter of the tests' names. The rolling changes and the quick start take so long that they are parts of their own.
e2e-kubernetes-%: kubernetes-programs $(GOTESTSUM)
	@$(call kubernetes_tests,-run '^Test[$*]' -skip '^TestRolling|^TestQuickStart')

e2e-kubernetes-rolling: kubernetes-programs $(GOTESTSUM)
	@$(call kubernetes_tests,-run '^TestRolling')

e2e-kubernetes-quick-start: kubernetes-programs $(GOTESTSUM)
	@$(call kubernetes_tests,-run '^TestQuickStart')

bench-kubernetes: kubernetes-programs
	go test -tags grpcnotrace,kubernetes,bench -count 1 -timeout 90m -v -run '^TestBench.*($(RUN))' ./test/kubernetes

ci:
	.ci/run

# The checks that CI skips. Each part is a target, so that an interrupted run can be continued.
release_parts := sweep e2e-faults-A-Q e2e-faults-R e2e-faults-S-Z e2e-releases e2e-slow \
	e2e-kubernetes-A-S e2e-kubernetes-T-Z e2e-kubernetes-rolling e2e-kubernetes-quick-start dist-check-all
release-parts:
	@echo $(release_parts)
release-check: export NO_SKIPS = 1
release-check: test-deps
	$(MAKE) --no-print-directory --keep-going --jobs 1 $(release_parts)

# CI's system tests with every fault, and with the oldest release too, where CI takes a sample. % is the first letter of their names.
e2e-releases e2e-slow: export SWEEP = all
e2e-faults-%: build releases $(NFPM) $(GOTESTSUM)
	@SWEEP=all $(call system_tests,$@,-run '^Test[$*]' -skip '$(release_check)|^TestRelease')

e2e-releases: build releases $(NFPM) $(GOTESTSUM)
	@$(call system_tests,$@,-run '^TestRelease' -skip '$(release_check)')

e2e-slow: build releases $(NFPM) $(GOTESTSUM)
	test/deps.sh release-check
	@$(call system_tests,$@,-run '$(release_check)')

dist-check-all: build $(NFPM) $(CYCLONEDX_GOMOD) $(GOTESTSUM)
	deploy/packages/twice.sh dist-all

# Run the random tests with new seeds, fuzz for longer, and check for new vulnerabilities. A failure prints its seed.
NIGHTLY_ROUNDS := 10
random_packages = git grep -l pgregory.net/rapid '*_test.go' | sed 's|^|./|; s|/[^/]*$$||' | sort -u
nightly: $(GOTESTSUM)
	@$(call unit_tests,nightly,$(random_packages),-count $(NIGHTLY_ROUNDS) -timeout 40m -skip '$(long)')
	@$(call unit_tests,nightly-long,go list ./controller/plan ./controller/resolve,-count $(NIGHTLY_ROUNDS) -timeout 40m -run '$(long)')
	$(MAKE) --no-print-directory fuzz FUZZTIMES=80
	$(MAKE) --no-print-directory vulncheck

vulncheck: $(GOVULNCHECK)
	bin/govulncheck ./...

# Print one line per benchmark, and fail if a result exceeds its bound. RUN=PATTERN selects tests.
bench: build
	go test -tags grpcnotrace,bench,e2e -ldflags '$(LDFLAGS)' -vet=off -count 1 -timeout 45m -p 1 -v -run '^TestBench.*($(RUN))' \
		./test ./test/e2e ./controller/plan ./controller/resolve ./controller ./controller/store ./internal/link/gossip ./agent/driver/proxmox ./agent/archive ./agent/filelist ./agent/restore ./test/years

# Play new random histories on all cores, and save each failure in test/years/testdata; see docs/developers/years.md.
FOR := 10m
years:
	go test -count 1 -timeout 0 ./test/years -v -run '^TestRandomHistories$$' -for $(FOR)

# Run the planner's property tests on many more random fleets, and check that the gossip raises no false alarm in an hour under CPU load.
soak: build
	go test -count 1 -timeout 60m ./controller/plan -run 'RandomFaultsLoseNoData|NeverViolateSafetyRules|NeverAddsAStep' -rapid.checks 300000
	go test -count 1 -timeout 60m ./controller/plan -run 'FirstFixOfStatus' -rapid.checks 100000
	go test -count 1 -timeout 60m ./controller/plan -run 'SpecChangesAreApplied|OneApplyDoes' -rapid.checks 50000
	go test -tags grpcnotrace,soak -count 1 -timeout 90m -v -run '^TestSoak' ./test/... ./internal/link/gossip

demo:
	@echo 'Building the programs...'
	@$(MAKE) -s build
	bin/hl-lab tour

demo-as-nobody: build
	test/as-nobody.sh

# Run the validation scenarios, each in a new lab.
scenarios: build
	test/thrifty.sh bin/hl-lab demo

clean:
	rm -rf bin dist

tools: $(BUF) $(PROTOC_GEN_GO) $(PROTOC_GEN_GO_GRPC) $(GOLANGCI_LINT) $(DEADCODE) $(GOTESTSUM) $(NFPM)

# install NAME, PACKAGE, VERSION builds a tool. Its stamp file is named after the version, so a new version rebuilds the tool.
define install
	@mkdir -p bin
	@go version -m bin/$(1) 2>/dev/null | awk '$$1 == "mod" && $$3 == "$(3)" { found = 1 } END { exit !found }' || \
		{ echo "building $(1) $(3)"; GOBIN='$(BIN)' GOFLAGS=-trimpath go install $(2)@$(3); }
	@rm -f bin/.$(1)-v*
	@touch $@
endef

$(BUF):
	$(call install,buf,github.com/bufbuild/buf/cmd/buf,$(BUF_VERSION))
$(PROTOC_GEN_GO):
	$(call install,protoc-gen-go,google.golang.org/protobuf/cmd/protoc-gen-go,$(PROTOC_GEN_GO_VERSION))
$(PROTOC_GEN_GO_GRPC):
	$(call install,protoc-gen-go-grpc,google.golang.org/grpc/cmd/protoc-gen-go-grpc,$(PROTOC_GEN_GO_GRPC_VERSION))
$(GOLANGCI_LINT):
	$(call install,golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint,$(GOLANGCI_LINT_VERSION))
$(NFPM):
	$(call install,nfpm,github.com/goreleaser/nfpm/v2/cmd/nfpm,$(NFPM_VERSION))
$(CYCLONEDX_GOMOD):
	$(call install,cyclonedx-gomod,github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod,$(CYCLONEDX_GOMOD_VERSION))
$(DEADCODE):
	$(call install,deadcode,golang.org/x/tools/cmd/deadcode,$(DEADCODE_VERSION))
$(GOTESTSUM):
	$(call install,gotestsum,gotest.tools/gotestsum,$(GOTESTSUM_VERSION))
$(GOVULNCHECK):
	$(call install,govulncheck,golang.org/x/vuln/cmd/govulncheck,$(GOVULNCHECK_VERSION))
$(CRICTL):
	$(call install,crictl,sigs.k8s.io/cri-tools/cmd/crictl,$(CRICTL_VERSION))
$(LOCAL_PATH):
	$(call install,local-path-provisioner,github.com/rancher/local-path-provisioner,$(LOCAL_PATH_VERSION))
