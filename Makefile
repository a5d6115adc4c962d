# Each target installs what it needs. Downloads and builds are cached in ~/.cache/bob.
.DEFAULT_GOAL := help
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c

BIN := .venv/bin
# The workstation's Python. The sandbox's hosts run Debian's.
PYTHON ?= python3
APT_RUN := ca-certificates curl gcc libc6-dev qemu-utils util-linux
APT_TEST := awscli busybox-static bzip2 chromium chromium-driver ethtool fonts-inter gdisk haproxy influxdb iputils-ping keepalived libvirt-clients mtools \
  netcat-openbsd openssh-server openvswitch-switch ovmf pebble python3-libnbd python3-venv qemu-system-x86 rclone redis-tools restic \
  samba-ad-dc samba-ad-provision samba-dsdb-modules slapd sshfs systemd-boot-efi \
  wireguard-go wireguard-tools wrk xorriso xz-utils zstd

# Time budget for all tests on two busy cores, in minutes.
BUDGET := $(if $(BOB_TESTS),480,35)
# Restricts the tests to one capability: `make test-full ONLY=nodes`.
ONLY ?=
LEDGER := dist/test-full/ledger.jsonl
PYTEST := $(if $(BOB_TESTS),BOB_TEST_LEDGER=$(LEDGER)) $(BIN)/python -m pytest $(ONLY:%=--only=%)

# `make test-full` continues after a suite that fails.
GO_ON = $(if $(BOB_TESTS),|| failed=$$?)

SEEDS ?= 1000000
FIRST ?= 0
N ?= 200
MINUTES ?= 120
SEED ?= 1

# Lab tests run thousands of commands, so let Python cache Bob's bytecode.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help demo cloud demo-ha test test-full report suites check docs contract sim lab bench soak tempest conformance campaign deb clean apt apt-test setup

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' Makefile

demo: setup ## Build a cloud on three emulated hosts and boot a VM (CPUS=1: on one core)
	@scripts/demo.sh

cloud: setup ## Build the reduced cloud in the sandbox `reduced`
	@scripts/reduced-cloud.sh reduced

demo-ha: setup ## Five emulated hosts with Nova and VMs, to try fencing and evacuation
	@$(BIN)/python scripts/demo_ha.py

test: ## All suites: check, contract, sim and lab (needs root)
	@times=$$(mktemp -d) began=$$(date +%s) failed=0; \
	  BOB_TEST_TIMES=$$times $(MAKE) --no-print-directory suites || failed=$$?; \
	  $(BIN)/python tests/times.py $$times $$began $(BUDGET); \
	  rm -r $$times; exit $$failed

test-full: ## Also the long tests. Skips what passed on this commit (ONLY=nodes, RESUME=any|no)
	@failed=0; BOB_TESTS=full $(MAKE) --no-print-directory test || failed=$$?; \
	  $(MAKE) --no-print-directory report; exit $$failed

report: $(BIN)/.ready ## What `make test-full` has run, and on which commit
	@mkdir -p $(dir $(LEDGER))
	@$(BIN)/python -m tests.ledger $(LEDGER) | tee $(dir $(LEDGER))report.txt

suites: apt-test
	@$(MAKE) --jobs=2 $(if $(ONLY),,check) setup
	@failed=0; $(MAKE) --jobs=2 contract sim $(GO_ON); \
	  $(MAKE) lab; exit $$failed

check: $(BIN)/.ready ## Lint, types, import layers and unit tests
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .
	@$(BIN)/mypy
	@$(BIN)/lint-imports --no-cache
	@$(BIN)/python -m pytest --numprocesses=auto tests/unit

docs: $(BIN)/.ready ## Regenerate docs/reference and the inventory's schema
	@$(BIN)/python scripts/references.py

# These tests mostly wait, so there are more workers than CPUs.
contract: apt-test
	@$(PYTEST) --durations=15 --numprocesses=4 --dist=loadfile tests/contract

# Simulations are CPU-bound, so they run at the lowest priority.
sim: $(BIN)/.ready
	@nice -n 19 env $(PYTEST) --durations=5 --numprocesses=auto --dist=worksteal tests/sim

# Tests marked `alone` run serially. Some start a dozen services and would starve other tests. In
# others, an overloaded machine would make hosts lose their lease and kill their VMs.
lab: setup apt-test
	@failed=0; \
	  $(PYTEST) --durations=25 --numprocesses=2 -m 'not alone' tests/lab $(GO_ON); \
	  $(PYTEST) --durations=15 -m alone tests/lab; exit $$failed

campaign: $(if $(filter galera power-cuts backups,$(ONLY)),setup apt-test,$(BIN)/.ready) ## Simulated outages (SEEDS, FIRST), or N real ones: ONLY=galera, power-cuts or backups
ifeq ($(ONLY),galera)
	@$(BIN)/python -m tests.contract.galera_bootstrap.campaign $(N) $(FIRST)
else ifeq ($(ONLY),backups)
	@$(BIN)/python -m tests.contract.backups.model $(N) $(FIRST)
else ifeq ($(ONLY),power-cuts)
	@$(BIN)/python -m tests.contract.power_cuts mariadb $(N) $(FIRST)
	@$(BIN)/python -m tests.contract.power_cuts rabbitmq $(N) $(FIRST)
else
	@$(BIN)/python tests/sim/computeha/ha_campaign.py $(SEEDS) $(FIRST)
endif

bench: setup apt-test ## The benchmarks. Skips what completed on this commit (ONLY="init web")
	@$(BIN)/python -m tests.bench $(ONLY)

soak: setup apt-test ## A cloud with writing guests under random faults (MINUTES=120, SEED=1)
	@$(BIN)/python -m tests.soak $(MINUTES) $(SEED)

tempest: setup ## Tempest on a new cloud, or on that of BOB_TESTS_CLOUD (ONLY=regex, RESUME=1, NETWORK=1, STORAGE=1)
	@$(BIN)/python -m tests.interop.tempest $(if $(NETWORK),--network-services --workers=2) $(if $(STORAGE),--storage-services) $(if $(RESUME),--resume) '$(ONLY)'

conformance: setup apt-test ## Kubernetes' conformance tests, on workers in namespaces (ONLY=regex, RESUME=1)
	@$(BIN)/python -m tests.interop.k8s $(if $(RESUME),--resume) '$(ONLY)'

deb: $(BIN)/.ready ## Build dist/bob_VERSION_ARCH.deb, the command for Debian and Ubuntu
	@$(BIN)/python scripts/deb.py

# The build takes minutes and runs at the lowest priority.
setup: apt
	@nice -n 19 $(BIN)/bob toolchain ensure --sandbox

apt: $(BIN)/.ready
	@scripts/apt-install.sh $(APT_RUN) \
	  $$($(BIN)/python -c 'from bob.sandbox.requirements import PACKAGES; print(*PACKAGES)')

apt-test: apt
	@command -v influxd >/dev/null || systemctl --quiet mask influxdb.service # it would listen without a login
	@command -v slapd >/dev/null || systemctl --quiet mask slapd.service
	@command -v samba >/dev/null || systemctl --quiet mask {nmbd,samba-ad-dc,smbd,winbind}.service
	@scripts/apt-install.sh $(APT_TEST)

# The lock file pins every package with hashes, and --no-deps skips resolution: older versions of
# pip would look for a newer release of any dependency requested with an extra. Bob itself is
# installed with --no-deps too, so that nothing outside the lock file gets in.
$(BIN)/.ready: requirements.lock pyproject.toml
	@$(PYTHON) -c 'import ensurepip' 2>/dev/null || scripts/apt-install.sh python3-venv
	@$(PYTHON) -m venv --clear .venv
	@$(BIN)/python -m pip install --quiet --no-deps --require-hashes -r requirements.lock
	@$(BIN)/python -m pip install --quiet --no-deps --no-build-isolation --editable .
	@touch $@

clean: ## Stop every sandbox and remove what was built in this directory
	@[ ! -x $(BIN)/bob ] || $(BIN)/bob sandbox down --all
	@rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis dist
