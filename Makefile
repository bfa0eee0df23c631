.PHONY: setup build run clean-run demo test cases test-faults test-iso bench proof faults-db fuzz sim mutants iso iso-test deb iso-manifest help
DIR ?= .elpis-dev
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
# As machines run it. All targets build the same one: another set of features would replace it each time.
PROGRAM := cargo build --release -p elpis --bin elpis --features systemd
# Bench and proofs. With the program among the packages, they share its compiled dependencies.
TOOL := cargo build --release -p elpis -p elpis-data-server -p elpis-system-tests --features elpis/systemd --example
# Plain words for each target: `make help`.
help:
	@echo "make setup  install what building and testing need (apt, cargo), make the shared target folder"
	@echo "make build  optimised build: target/release/elpis"
	@echo "make run    build, start a cluster of three nodes in .elpis-dev and keep it until Ctrl-C (DIR=folder)"
	@echo "make clean-run  stop such a cluster and delete its folder, and no other folder (DIR=folder)"
	@echo "make demo   build, kill nodes of such a cluster and prove that checks moved and none ran twice"
	@echo "make test   set up, then run what every change has to pass"
	@echo "make cases  the rules of monitoring against their cases (ELPIS_CASES=folder takes others of the same form)"
	@echo "make test-faults  all faults of database, links and disks, on clusters of real processes (20 min)"
	@echo "make test-iso  builds the image, twice, and boots it: disks, encryption, updates, three machines (90 min)"
	@echo "make bench  values and results stored in a second, memory, against their bars (20 min; ARGS=--help)"
	@echo "            AGAINST=REV: in turns with that commit's program; prints today's figures as ratios of its"
	@echo "            ARGS=\"--against zabbix\": in turns with Debian's Zabbix server (20 min)"
	@echo "make proof  measures failover, moves, stalls, a third node, files, alerts and old samples (75 min; ARGS=--help)"
	@echo "make faults-db  faults of the nodes' own database, many times, against their bars (60 min; ARGS=--help)"
	@echo "make sim    20,000 seeds of the cluster simulator (SEEDS=20000)"
	@echo "make mutants  build with planted bugs; fails if 500 seeds do not catch each (ONLY=name for one)"
	@echo "make iso    the image: target/iso/elpis-VERSION.iso, boots from CD, USB stick or disk, BIOS or UEFI (as root)"
	@echo "make iso-test  the same, packed quickly: target/iso/elpis-test.iso"
	@echo "make deb    a Debian package for machines of your own: target/deb/elpis_VERSION_amd64.deb"
	@echo "make iso-manifest  asks Debian anew for the packages and writes them to iso/manifest, which a release is held to (as root)"
	@echo "make fuzz   5 minutes each of agent-file parser and Tentacle session, coverage-guided (SECONDS_EACH=300)"
setup:
	@scripts/setup
build: setup
	$(PROGRAM)
run: build
	@exec target/release/elpis dev up --feed --dir $(DIR)
clean-run:
	@test -x target/release/elpis || $(MAKE) build
	@target/release/elpis dev remove --dir $(DIR)
demo: build
	@exec target/release/elpis dev demo --dir $(DIR)
test:
	@scripts/setup image
	@scripts/test
cases: setup
	@cargo run -q -p elpis-monitor --example cases
iso:
	@scripts/setup image
	$(PROGRAM)
	@iso/build target/release/elpis target/iso/elpis-$(VERSION).iso release
iso-test:
	@scripts/setup image
	$(PROGRAM)
	@iso/test-image
deb: setup
	$(PROGRAM)
	@deb/build target/release/elpis target/deb/elpis_$(VERSION)_amd64.deb
iso-manifest:
	@scripts/setup image
	@base=$$(iso/cached-base anew) && iso/differing iso/manifest "$$base.manifest" && cp "$$base.manifest" iso/manifest
test-faults: setup
	cargo build --workspace --bins --test system --features elpis/systemd
	@scripts/timed test-faults cargo test --workspace --test system -- --include-ignored --nocapture database:: faults:: history:: operating:: self_monitoring::
test-iso: iso-test
	@scripts/same-image target/iso/elpis-test.iso
	@ELPIS_VERSION=$(VERSION).1 iso/build target/release/elpis target/iso/elpis-next.iso test
	cargo build --workspace --bins --test system --features elpis/systemd
	@scripts/timed test-iso cargo test --workspace --test system -- --include-ignored --nocapture boot::
bench: setup
	$(PROGRAM)
	$(TOOL) bench
	@against=$(if $(AGAINST),$$(scripts/built-at $(AGAINST))) && \
	  TZ=UTC target/release/examples/bench $${against:+--against "$$against"} $(ARGS)
proof: setup
	$(PROGRAM)
	$(TOOL) proof
	@TZ=UTC target/release/examples/proof $(ARGS)
faults-db: setup
	$(PROGRAM)
	$(TOOL) faults_db
	@TZ=UTC target/release/examples/faults_db $(ARGS)
fuzz: setup
	@scripts/fuzz
sim: setup
	cargo run --release -p elpis-sim --example sim -- --seeds 1..$(or $(SEEDS),20000)
mutants: setup
	@scripts/mutants $(ONLY)
