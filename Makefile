# On Debian, each target installs the packages that it needs and no others. Every target can safely be run again.
SHELL := /bin/bash
CARGO ?= cargo
BUILD := build
WEB := core/console/web
BENCH := PYTHONPATH=tests CFGSTORE_BUILD_DIR=$(BUILD)
# The parts to build or install, out of server, php, c and python. Default: all.
PARTS ?=
# LTO=no leaves out the link-time optimisation of cfgstored.
LTO ?= yes
# PGO=yes adds profile-guided optimisation of cfgstored, which almost doubles that time.
PGO ?= no
# The platform of `make packages`: x86_64-gnu, x86_64-musl, aarch64-gnu or aarch64-musl. Default: this machine's.
PLATFORM :=
# A finished build for `make test`, `make test-full` and `make generate`, which then build nothing.
TEST_BUILD :=
# What `make test-long` runs: one or more of SUITES. Each is also a target of its own, test-NAME.
SUITE :=
SUITES := applications boot cache-config console consul containers environments flags frameworks join monitoring packages php-debug php-memory \
	php-versions platforms reads releases repetitions rust situations sso upgrade zookeeper
# `go build` runs `git status`. If that rewrote the index, cargo would link both programs again, because they name the commit.
export GIT_OPTIONAL_LOCKS := 0

.PHONY: help setup setup-test build demo demo-stop check audit test test-full test-all test-php-debug test-php-memory test-php-versions test-monitoring
.PHONY: install uninstall packages test-packages lint test-flags test-frameworks test-zookeeper test-consul test-platforms test-releases test-situations test-join test-reads test-upgrade freeze-release soak fuzz
.PHONY: bench bench-php bench-links bench-musl bench-languages bench-cluster bench-monitoring bench-cfgctl bench-discovery bench-releases fmt clean
.PHONY: generate test-environments test-repetitions test-rust test-boot test-cache-config test-long docs test-containers bench-entrypoint test-applications console demo-console test-console test-sso bench-console screenshot

help:
	@echo "make demo               Runs a PHP shop on cfgstore with php-fpm and nginx."
	@echo "make demo-console       Prints a new address of the demo's web console."
	@echo "make demo-stop          Stops the demo."
	@echo "make build              Builds the programs, the PHP extension, the C library and the Python module in build/."
	@echo "make console            Builds the web console's page for a later cargo build."
	@echo "make docs               Builds the manual as a site in build/docs/."
	@echo "make install            Copies that build below PREFIX (/usr/local) and DESTDIR; make uninstall removes it."
	@echo "make packages           Builds Debian packages, RPMs, an archive and Python's wheel in dist/ (PLATFORM: see docs/other/platforms.md)."
	@echo "make check              Checks formatting and lints, and runs the unit tests of changed crates."
	@echo "make generate           Updates the references, stubs, monitoring files and package.xml."
	@echo "make lint               Runs the linters and type checkers of the languages other than Rust."
	@echo "make audit              Checks the dependencies' advisories, licences and sources (needs access to GitHub)."
	@echo "make test               Runs the quick tests on the demo's build."
	@echo "make test-full          Runs the rest of what CI runs, on Debian 12. Without root, it names the tests that it skips."
	@echo "make test-long SUITE=…  Runs the long tests of one or more suites, which are listed below."
	@echo "make test-all           Runs every test target that this machine can run, with one summary (hours)."
	@echo "make setup-test         Installs the Debian packages for make test-full. Root can run it without a Rust toolchain."
	@echo "make freeze-release     Records what the build offers and stores, as the commit RELEASE (needs root)."
	@echo "make soak               Runs the randomised and load tests for hours."
	@echo "make fuzz               Fuzzes the parser of each file format, the compiler of flags, the frames and the journal, for ten minutes."
	@echo "make bench              Measures the store, the log and the mirror."
	@echo "make bench-php          Measures get, put, watch and lock in PHP beside opcache, APCu, Redis and etcd (about 10 minutes)."
	@echo "make bench-links        Measures what a link adds to a plain request, and to Laravel beside config:cache."
	@echo "make bench-musl         Measures reads in a PHP with musl beside one with glibc."
	@echo "make bench-languages    Measures reads in C and Python beside a dictionary, Redis and flagd."
	@echo "make bench-cluster      Measures three members beside etcd and ZooKeeper (MODE: see scripts/bench/README.md)."
	@echo "make bench-monitoring   Measures the CPU share of all monitoring on a busy member (needs root)."
	@echo "make bench-cfgctl       Measures search and ls on 100,000 keys, beside a listing through grep."
	@echo "make bench-discovery    Measures look-ups in PHP, and DNS and Consul's API beside Consul (needs micromamba)."
	@echo "make bench-releases     Measures how long a harmful release lasts under php-fpm."
	@echo "make bench-entrypoint   Measures the start and stop of a container with the entrypoint, beside tini (needs root)."
	@echo "make bench-console      Measures the console on 100,000 keys."
	@echo "make screenshot         Writes the console's pictures for the README and the manual."
	@echo
	@echo "Suites of make test-long:"
	@echo "  applications  Runs WordPress, MediaWiki, Roundcube, phpMyAdmin and DokuWiki on the store (needs root)."
	@echo "  boot          Boots the Debian packages in qemu, under a real systemd (needs root, on x86-64)."
	@echo "  cache-config  Takes a cached Laravel through 200 changes under traffic, and kills its processes (needs root)."
	@echo "  console       Runs all tests of the console in Chromium; make test-full runs the quick ones."
	@echo "  consul        Runs the discovery tests with HAProxy, Traefik, Prometheus and Patroni (needs micromamba)."
	@echo "  containers    Replaces containers under traffic during a canary, and runs hundreds of jobs (needs root)."
	@echo "  environments  Runs all tests of variables, secrets and links, with more traffic (needs root)."
	@echo "  flags         Compares 100,000 random flags with flagd's evaluator; make test compares 2,000."
	@echo "  frameworks    Runs the Composer package's tests in three versions of each framework."
	@echo "  join          Kills servers at each step of a join, and renews certificates for ten minutes (partly needs root)."
	@echo "  monitoring    Runs the monitoring tests with 150 MB of data and further receivers (needs root)."
	@echo "  packages      Installs cfgstore by every route on clean systems (needs root and micromamba)."
	@echo "  php-debug     Runs the extension's tests in a thread-safe debug build of PHP."
	@echo "  php-memory    Runs the extension's tests under valgrind; make test-full runs three of them."
	@echo "  php-versions  Runs the extension's tests in PHP 8.1, 8.4, 8.5 and 8.6 (needs micromamba)."
	@echo "  platforms     Builds and tests the files for musl and, with qemu, for ARM64 (needs root and micromamba)."
	@echo "  reads         Runs php-fpm with shared values through writes, reloads and kills for 20 minutes (partly needs root)."
	@echo "  releases      Runs the tests of releases with ten hosts, and with one that is stale."
	@echo "  repetitions   Repeats cases of CI with other clients, frameworks, roles and seeds (tests/repetitions.txt; partly needs root)."
	@echo "  rust          Runs the tests of the system, the members and cfgctl that are written in Rust, at their full size."
	@echo "  situations    Runs every feature through restarts, outages, restores and the like; make test-full runs the quick cells."
	@echo "  sso           Runs all tests of single sign-on, also with Keycloak."
	@echo "  upgrade       Upgrades a cluster under load from the last release."
	@echo "  zookeeper     Runs the suites of ZooKeeper's clients, and Kafka, Solr, HBase and Helix (needs root)."

setup:
	@scripts/setup.sh build $(PARTS)

setup-test:
	@scripts/setup.sh --without-rust test-full

build: setup
	@scripts/build.sh $(BUILD) $(if $(filter yes,$(PGO)),--pgo,$(if $(filter no,$(LTO)),,--lto)) $(PARTS)

console:
	@scripts/setup.sh console
	@scripts/build-console.sh --with-tools

docs:
	@command -v python3 >/dev/null || scripts/setup.sh docs
	@scripts/build/build-docs.py $(BUILD)/docs

# It does not depend on build, because `sudo make install` has no Rust toolchain and must not leave root's files here.
install:
	@scripts/install.sh $(BUILD) $(PARTS)

uninstall:
	@scripts/install.sh --remove $(BUILD) $(PARTS)

packages:
	@scripts/setup.sh packages $(PLATFORM)
	@scripts/fetch/mdbook.sh >/dev/null
	@CFGSTORE_PLATFORM=$(PLATFORM) scripts/build/build-portable.sh $(BUILD)/$(or $(PLATFORM),portable) $(if $(filter no,$(LTO)),,--lto)
	@scripts/package.py --max-glibc 2.28 $(BUILD)/$(or $(PLATFORM),portable) dist$(PLATFORM:%=/%)

demo:
	@scripts/setup.sh demo
	@scripts/build-console.sh --optional
	@scripts/build/build-demo.py $(BUILD)/demo
	@CFGSTORE_BUILD_DIR="$(abspath $(BUILD))/demo" examples/shop/demo.sh start

# After `make demo` alone, only the demo's build has a cfgctl.
demo-stop demo-console: demo-%:
	@CFGSTORE_BUILD_DIR="$(abspath $(firstword $(wildcard $(BUILD)/demo) $(BUILD)))" examples/shop/demo.sh $*

# The references come from the programs' help, so an outdated build would write outdated pages.
generate:
	@scripts/setup.sh $(if $(TEST_BUILD),--without-rust) yaml
	@$(if $(TEST_BUILD),,scripts/build/build-demo.py $(BUILD)/demo)
	@for script in scripts/generate/*.py; do CFGSTORE_BUILD_DIR="$(or $(TEST_BUILD),$(BUILD)/demo)" $$script || exit; done

lint:
	@scripts/setup.sh lint
	@scripts/lint/lint.py

check: lint
	@scripts/test/check.sh $(BASE)

audit:
	@scripts/setup.sh console
	@scripts/lint/audit.sh

# Most tests wait for elections, leases and processes, so there are more workers than cores.
test:
	@CFGSTORE_BUILD_DIR=$(TEST_BUILD) tests/run --quick -q -n 8 --junitxml=target/$@-results.xml

test-full:
	@CFGSTORE_BUILD_DIR=$(TEST_BUILD) tests/run -m "not quick" -q -n 10 --junitxml=target/$@-results.xml

test-long:
	$(if $(SUITE),,$(error name a suite, as in `make test-long SUITE=join`. The suites are: $(SUITES)))
	$(if $(filter-out $(SUITES),$(SUITE)),$(error unknown suite: $(filter-out $(SUITES),$(SUITE)). The suites are: $(SUITES)))
	@$(MAKE) --no-print-directory -j1 $(SUITE:%=test-%)

fuzz:
	@scripts/test/fuzz.sh

soak: setup-test
	@scripts/test/soak.sh

test-all:
	@scripts/test/test-all.sh

test-packages:
	@scripts/setup.sh test-packages
	@php=$$(scripts/get-php.sh 8.4) && PHP_CONFIGS="$$php $$PHP_CONFIGS" $(MAKE) --no-print-directory packages
	@CFGSTORE_BUILD_DIR=$(BUILD)/portable tests/run --long -m long -rfEP tests/operations/packages

test-boot:
	@scripts/setup.sh test-boot
	@tests/run --long -v tests/operations/boot

test-platforms:
	@scripts/test/test-platforms.sh $(PLATFORM)

test-php-debug test-php-versions:
	@scripts/test/prepare.sh php-ext/tests
	@CFGSTORE_BUILD_DIR=$(CURDIR)/build/test scripts/test/$@.sh

test-php-memory:
	@tests/run --long -n auto php-ext/tests -k valgrind

test-console:
	@tests/run --long $(WEB)

test-sso:
	@tests/run --long $(WEB)/tests/sso.test.ts tests/operations/sso

test-frameworks:
	@tests/run --long -n 4 bindings/php

test-cache-config:
	@tests/run --long -rP tests/features/environments/test_cache_config*.py

test-applications:
	@tests/run --long tests/features/applications

test-flags:
	@tests/run --long -rP tests/features/flags/test_oracle.py

test-monitoring test-zookeeper: test-%:
	@tests/run --long -n 2 tests/foreign/$*

test-consul:
	@tests/run --long -n 4 tests/features/discovery

test-containers test-join: test-%:
	@tests/run --long -n 4 tests/operations/$*

test-environments test-reads test-releases test-situations: test-%:
	@tests/run --long -n 4 tests/features/$*

test-repetitions:
	@tests/run --long -m repetition -q -n 8

test-rust:
	@tests/run --long -q -n 8 tests/system core/{replica,daemon,client,cli,documents,etcd-snapshot}

test-upgrade:
	@tests/run --long -s tests/compat/test_upgrade.py

freeze-release:
	@[ "$$(id -u)" -eq 0 ] || { echo "freeze-release: run this as root, because it creates namespaces" >&2; exit 1; }
	@CFGSTORE_RELEASE=$(RELEASE) tests/run -rP tests/compat/freeze.py

bench-php: setup-test build
	@scripts/setup.sh bench-php go
	@$(BENCH) tests/features/reads/bench.py
	@$(BENCH) tests/features/reads/bench_etcd.py
	@php-ext/bench/bench.sh

# The newest Laravel needs PHP 8.4. In a shared target directory, each run would compile the extension twice.
bench-links: setup-test build
	@scripts/setup.sh bench-php
	@config=$$(scripts/get-php.sh 8.4) && PHP_CONFIG=$$config CARGO_TARGET_DIR=$${CARGO_TARGET_DIR:-target}/bench-php-8.4 \
		scripts/build.sh $(BUILD)/php-8.4 php
	@$(BENCH) tests/features/environments/bench_laravel.py
	@$(BENCH) tests/features/environments/bench.py

bench-musl: MUSL := $(shell uname -m)-musl
bench-musl: build
	@$(MAKE) --no-print-directory packages PLATFORM=$(MUSL)
	@php php-ext/bench/musl.php php $(abspath $(BUILD))/cfgstore.so "$$($$(scripts/get-php.sh 8.2 $(MUSL)) --php-binary)" \
		$(abspath $(BUILD))/$(MUSL)/php/8.2/cfgstore.so $(BUILD)/cfgctl

# tests/run installs flagd's evaluator.
bench-languages: build
	@scripts/setup.sh bench-languages
	@CFGSTORE_BUILD_DIR=$(BUILD) tests/run --version >/dev/null
	@$${CFGSTORE_FOREIGN_DIR:-target/foreign}/pytest/bin/python bindings/bench/bench.py $(BUILD)

bench-cluster: setup-test build
	@scripts/bench/bench-cluster.sh $(MODE)

bench-monitoring: setup-test build
	@scripts/setup.sh bench-monitoring
	@$(BENCH) unshare --net tests/foreign/monitoring/bench.py

bench-cfgctl: build
	@$(BENCH) tests/features/terminal/bench.py

bench-discovery: build
	@$(BENCH) tests/features/discovery/bench.py

bench-releases: setup-test build
	@$(BENCH) tests/features/releases/bench.py

bench-entrypoint: build
	@scripts/setup.sh bench-entrypoint
	@$(BENCH) /usr/bin/python3 -m operations.containers.bench

bench-console: setup-test console build
	@CFGSTORE_BUILD_DIR="$(abspath $(BUILD))" npm --prefix $(WEB) run --silent bench

screenshot: setup-test console build
	@CFGSTORE_BUILD_DIR="$(abspath $(BUILD))" npm --prefix $(WEB) run --silent screenshot

bench: setup
	@$(CARGO) bench --locked --quiet -p cfgstore-store -p cfgstore-replica -p cfgstore-mirror --bench "*"

fmt:
	@$(CARGO) fmt --all

clean: demo-stop
	@rm -rf $(BUILD) demo dist $(WEB)/{node_modules,dist,src/gen} core/console/page{.sha256,/*.gz}
	@$(CARGO) clean
