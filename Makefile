.PHONY: help setup setup-build setup-image build dev-build run clean-run demo check test cases iso iso-test iso-manifest deb agent poller-image \
  test-appliance test-boot test-iso test-faults test-identity test-mariadb test-mysql test-pandora test-agent test-other \
  test-build test-images test-containers same-image suites release-check release-status \
  bench bench-agent proof soak faults-db fuzz fuzz-api fuzz-sql sim mutants check-advisories
DIR ?= .elpis-dev
# The agent's architecture: amd64, arm64, or windows for Windows on x86-64.
ARCH = amd64
AGENT_DIST := target/agent/dist
# The agent and poller packages that the image and the Debian package contain, for the console to serve.
AGENT_BUNDLE := target/agent/bundle
POLLER_PACKAGE := $(AGENT_BUNDLE)/elpis-poller-amd64.deb
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
# Builds the production binary. All targets use the same features, because a different set would trigger a rebuild.
PROGRAM := cargo build --release -p elpis --bin elpis --features systemd
# Builds a benchmark or proof. Including the elpis package lets it share the binary's compiled dependencies.
TOOL := cargo build --release -p elpis -p elpis-data-server -p elpis-system-tests --features elpis/systemd --example
# Packages the agent in a directory of binaries, where a development cluster's console looks for it.
HOST_ARCH := $(shell uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
package_agent = iso/packages/agent/build $(1)/elpis-agent $(HOST_ARCH) $(1)/agent-packages/elpis-agent-$(HOST_ARCH).tar.gz
# The commit of version 0.4.0, from which the update tests start.
PREVIOUS_RELEASE := 81a6cad1
help:
	@echo "make setup         install build and test dependencies, and create the shared target directory"
	@echo "make build         build the optimised binaries: target/release/elpis, and elpis-agent beside it"
	@echo "make dev-build     build the unoptimised binaries that run, demo and the tests use, in target/debug"
	@echo "make run           build, then run a three-node cluster with demo data in .elpis-dev until Ctrl-C (DIR=directory)"
	@echo "make clean-run     stop that cluster and delete its directory; never deletes any other (DIR=directory)"
	@echo "make demo          build, kill nodes of a development cluster, and verify that checks fail over and none runs twice"
	@echo "make check         run the formatter, the linters and the tests that need no database"
	@echo "make test          run setup, then the linters and tests that every change must pass"
	@echo "make suites        print the slow suites that your changes need (SINCE=REV; by default, the upstream branch or HEAD)"
	@echo "make cases         run the test cases for the monitoring rules (ELPIS_CASES=directory uses other cases)"
	@echo "make test-appliance  install the image of make iso in an emulated machine, join two containers, and kill the master (requires root)"
	@echo "make test-boot     build the image and boot it once in an emulated machine (10 min after a release build; requires root)"
	@echo "make test-faults   inject process, network and clock faults into clusters of real processes (70 min)"
	@echo "make test-pandora  import the Pandora FMS dumps in CASES=DIRECTORY, and replay its API exchanges"
	@echo "make test-identity sign in with Samba's Active Directory and real SAML and OpenID Connect providers (requires root)"
	@echo "make test-mariadb  run the store, failover, disk and backup tests on MariaDB 11.8, and convert clusters to it (50 min)"
	@echo "make test-mysql    run the store tests, the field cases and failover tests on MySQL 8.4 and 9 (MYSQL=8.4 tests one)"
	@echo "make test-iso      test booting, disks, encryption, updates and hardening in emulated machines (165 min; requires root)"
	@echo "make test-containers  test clusters, rolling updates, the screen and the Debian package in containers (36 min; requires root)"
	@echo "make same-image    build the image twice, and compare the results (requires root)"
	@echo "make test-other    run the ignored tests that belong to no other suite"
	@echo "make release-check run and record the slow suites that have not passed with their current inputs (4 h; CASES=DIRECTORY)"
	@echo "                   SUITES='soak deb': only these; SERIAL=1: one at a time"
	@echo "make release-status  print the recorded results, and fail unless this commit can be released"
	@echo "make bench         measure samples and check results stored per second, and memory, against targets (20 min; ARGS=--help)"
	@echo "                   AGAINST=REV: alternate with that commit's binary and print the results relative to it"
	@echo "                   ARGS=\"--against zabbix\": alternate with Debian's Zabbix server (20 min)"
	@echo "                   ARGS=\"--part fleet\": the cost of a value beside Prometheus and VictoriaMetrics (135 min)"
	@echo "make proof         measure failover, shard moves, stalls, adding a third node, reports, alerts and old samples (75 min; ARGS=--help)"
	@echo "make soak          run three nodes with a fault every two minutes; check for losses, false problems and leaks (MINUTES=24, SEED=1)"
	@echo "make faults-db     inject faults into the built-in database repeatedly and compare with targets (60 min; ARGS=--help)"
	@echo "make sim           run the cluster simulator with 2,000 seeds (SEEDS=2000)"
	@echo "make mutants       verify that the simulator catches each injected bug within 500 seeds (ONLY=name tests one)"
	@echo "make iso           build target/iso/elpis-VERSION.iso, bootable from CD, USB drive or disk with BIOS or UEFI (requires root)"
	@echo "                   PINNED=1: require the Debian packages of iso/manifest and every agent package, as for a release"
	@echo "                   VM=1: also write preinstalled virtual machines, elpis-VERSION.qcow2 and elpis-VERSION.ova"
	@echo "make iso-test      build the image with faster compression: target/iso/elpis-test.iso"
	@echo "make deb           build the Debian packages in target/deb: elpis, elpis-poller, elpis-tentacle and elpis-agent"
	@echo "make poller-image  build the poller's container image, target/oci/elpis-poller-VERSION.tar (requires root; PINNED=1 as for iso)"
	@echo "make agent         build the static agent and its .deb, .rpm and .tar.gz in target/agent/dist (ARCH=arm64; ARCH=windows for a .zip)"
	@echo "make test-agent    install and purge the agent's packages, and have x86-64, arm64 and Windows (Wine) report to a cluster (requires root)"
	@echo "make bench-agent   measure the agent's memory, CPU and size beside zabbix-agent2 and prometheus-node-exporter (3 min)"
	@echo "make iso-manifest  download current Debian packages and pin them for releases in iso/manifest (requires root)"
	@echo "make check-advisories  check an image's bill of materials against OSV or RustSec databases (DATABASE='path ...', SBOM=file)"
	@echo "make fuzz          fuzz the parsers, coverage-guided, for a minute each (SECONDS_EACH=60; ONLY='mib trap' runs some)"
	@echo "make fuzz-api      send generated requests to the API of a sandboxed cluster with Schemathesis (EXAMPLES=25 per operation)"
	@echo "make fuzz-sql      scan the console and the API of a sandboxed cluster for SQL injection with sqlmap"
setup:
	@scripts/setup
setup-build:
	@scripts/setup build
setup-image:
	@scripts/setup image
build: setup-build
	$(PROGRAM) -p elpis-agent --bin elpis-agent
	@$(call package_agent,target/release)
dev-build: setup-build
	cargo build --workspace --bins --features elpis/systemd
	@$(call package_agent,target/debug)
run: dev-build
	@exec target/debug/elpis dev up --demo --agent --dir $(DIR)
clean-run:
	@test -x target/debug/elpis || $(MAKE) dev-build
	@target/debug/elpis dev remove --dir $(DIR)
# A cluster that this creates is deleted after a pass, because `make run` adds its demo data only to a new one.
demo: dev-build
	@if [ -e $(DIR) ]; then exec target/debug/elpis dev demo --dir $(DIR); fi; \
	  target/debug/elpis dev demo --dir $(DIR) && target/debug/elpis dev remove --dir $(DIR)
check: setup
	@scripts/test quick
test: setup
	@scripts/test
cases: setup-build
	@cargo run -q -p elpis-monitor --example cases
iso: setup-image
ifeq ($(PINNED),1)
	@iso/cached-base pinned >/dev/null
endif
	$(PROGRAM)
	@iso/packages/agent/bundle $(AGENT_BUNDLE) amd64 arm64 windows
	@iso/packages/poller/build target/release/elpis $(POLLER_PACKAGE)
	@iso/packages/sign $(AGENT_BUNDLE)
	@ELPIS_AGENT_PACKAGES=$(AGENT_BUNDLE) iso/build target/release/elpis target/iso/elpis-$(VERSION).iso release
ifeq ($(VM),1)
	@iso/virtual-machines target/release/elpis target/iso/elpis-$(VERSION).iso
endif
iso-test: setup-image
	$(PROGRAM)
	@iso/test-image
deb: setup-build
	$(PROGRAM) -p elpis-tentacle-cli --bin elpis-tentacle
	@iso/packages/agent/bundle $(AGENT_BUNDLE) amd64 arm64 windows
	@iso/packages/poller/build target/release/elpis $(POLLER_PACKAGE)
	@iso/packages/sign $(AGENT_BUNDLE)
	@ELPIS_AGENT_PACKAGES=$(AGENT_BUNDLE) iso/packages/elpis/build target/release/elpis target/deb/elpis_$(VERSION)_amd64.deb
	@iso/packages/tentacle/build target/release/elpis-tentacle target/deb/elpis-tentacle_$(VERSION)_amd64.deb
	cp $(AGENT_BUNDLE)/elpis-agent-amd64.deb target/deb/elpis-agent_$(VERSION)_amd64.deb
	cp $(POLLER_PACKAGE) target/deb/elpis-poller_$(VERSION)_amd64.deb
poller-image: setup-image
	$(PROGRAM)
	@base=$$(iso/cached-base $(if $(filter 1,$(PINNED)),pinned,current)) && \
	  iso/packages/poller/image target/release/elpis "$$base" target/oci/elpis-poller-$(VERSION).tar
agent: setup-build
	@iso/packages/agent/compile $(ARCH)
ifeq ($(ARCH),windows)
	@iso/packages/agent/build $(AGENT_DIST)/elpis-agent.exe windows $(AGENT_DIST)/elpis-agent-$(VERSION)-windows-amd64.zip
else
	@iso/packages/agent/build $(AGENT_DIST)/elpis-agent-$(ARCH) $(ARCH) $(AGENT_DIST)/elpis-agent_$(VERSION)_$(ARCH).deb \
	  $(AGENT_DIST)/elpis-agent-$(VERSION)-1.$(if $(filter arm64,$(ARCH)),aarch64,x86_64).rpm \
	  $(AGENT_DIST)/elpis-agent-$(VERSION)-linux-$(ARCH).tar.gz
endif
test-agent: dev-build
	@$(MAKE) --no-print-directory agent ARCH=amd64
	@$(MAKE) --no-print-directory agent ARCH=arm64
	@$(MAKE) --no-print-directory agent ARCH=windows
	iso/packages/agent/compile windows clippy -p elpis-agent -p elpis-agent-collector -p elpis-agent-system -- -D warnings
	@for arch in amd64 arm64 windows; do scripts/resumable $$arch scripts/test-agent $$arch || exit; done
bench-agent: dev-build
	@iso/packages/agent/compile amd64
	@scripts/install-packages openssl:openssl
	@scripts/bench-agent
# The default is the bill of materials of the image that was built last.
SBOM ?= $(shell ls -t target/iso/*.spdx.json 2>/dev/null | head -n 1)
check-advisories:
	@test -n "$(SBOM)" || { echo "no bill of materials; run make iso, or set SBOM=FILE" >&2; exit 2; }
	@/usr/bin/python3 -B iso/advisories.py $(SBOM) $(DATABASE)
iso-manifest: setup-image
	@base=$$(iso/cached-base anew) && iso/differing iso/manifest "$$base.manifest" && cp "$$base.manifest" iso/manifest
test-appliance: setup
	@scripts/slow-tests appliance
test-boot: setup iso-test
	@scripts/slow-tests boot
test-faults: setup
	@scripts/slow-tests faults
test-pandora:
	@[ -d "$(CASES)" ] || { echo "usage: make test-pandora CASES=DIRECTORY; see docs/internals/import.md" >&2; exit 2; }
	@ELPIS_PANDORA_CASES="$$(realpath "$(CASES)")" scripts/slow-tests pandora

test-identity:
	@scripts/setup identity
	@scripts/slow-tests identity
test-mariadb: setup
	@scripts/test-mariadb
test-mysql:
	@scripts/setup mysql
	@scripts/test-mysql $(or $(MYSQL),8.4 9)
test-build: setup
	@scripts/nextest list --list-type binaries-only >/dev/null
test-images same-image: export ELPIS_AGENT_PACKAGES = $(CURDIR)/$(AGENT_BUNDLE)
test-images: setup
	@iso/packages/agent/bundle $(AGENT_BUNDLE) amd64
	@$(MAKE) --no-print-directory iso-test
	@iso/update-images $(PREVIOUS_RELEASE) $(VERSION).1
same-image: test-images
	@scripts/same-image target/iso/elpis-test.iso
test-iso: test-images
	@scripts/slow-tests iso
test-containers: test-images
	@scripts/slow-tests containers
test-other: setup
	@scripts/slow-tests other
suites:
	@scripts/suites needed $(SINCE)
release-check:
	@scripts/suites run $(SUITES)
release-status:
	@scripts/suites status
bench:
	@scripts/setup bench
	$(PROGRAM)
	$(TOOL) bench
	@against=$(if $(AGAINST),$$(scripts/built-at $(AGAINST))) && ulimit -Sn "$$(ulimit -Hn)" && \
	  TZ=UTC target/release/examples/bench $${against:+--against "$$against"} $(ARGS)
proof: setup-build
	$(PROGRAM)
	$(TOOL) proof
	@TZ=UTC target/release/examples/proof $(ARGS)
soak: setup build
	@ELPIS_TEST_BINARIES=$(CURDIR)/target/release scripts/slow-tests soak
faults-db: setup-build
	$(PROGRAM)
	$(TOOL) faults_db
	@TZ=UTC target/release/examples/faults_db $(ARGS)
fuzz: setup-build
	@scripts/fuzz $(ONLY)
fuzz-api: $(if $(ELPIS_TEST_BINARIES),,dev-build)
	@scripts/fuzz-api $(or $(ELPIS_TEST_BINARIES),target/debug)/elpis schemathesis --phases fuzzing --max-examples $(or $(EXAMPLES),25) $(ARGS)
fuzz-sql: $(if $(ELPIS_TEST_BINARIES),,dev-build)
	@scripts/fuzz-api $(or $(ELPIS_TEST_BINARIES),target/debug)/elpis sqlmap $(ARGS)
sim: setup-build
	cargo run --release -p elpis-sim --example sim -- --seeds 1..$(or $(SEEDS),2000)
mutants: setup-build
	@scripts/mutants $(ONLY)
