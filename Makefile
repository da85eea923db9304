# Entry point for developers, hooks and CI. Run `make` to list the targets.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
# .venv is installed in three stages: uv, then the services and the CLI, then the development tools. Each stage touches
# a stamp file when it is complete, and a target depends only on the stage that it needs.
UV := $(VENV)/.uv
CLI := $(VENV)/.cli
STAMP := $(VENV)/.installed
# `uv pip`, with the index and certificates that pip is configured for.
UV_PIP := $(BIN)/python -P libs/dockyard_cli/local/uv_pip.py
INSTALL := $(UV_PIP) install --quiet --require-hashes
LOCK := $(UV_PIP) compile --quiet --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header
# Installs the named servers if they are missing.
INSTALL_SERVERS := $(BIN)/python -m dockyard_cli.local.install_servers
# The framework and the shop.
PROJECTS := libs/pyproject.toml pyproject.toml
# The wheels of the servers. The file is part of the framework's package, so that it works without a checkout.
SERVERS := libs/dockyard_cli/local/servers.txt

# The OpenAPI client generator, used by one test. It has its own environment because its dependencies conflict with
# ours.
GENERATOR := $(VENV)/generator/bin/openapi-python-client

# Tools that check the images and the Kubernetes manifests. They also need their own environment.
DEPLOY_TOOLS := $(VENV)/deploy/bin/kubectl

ACTIONLINT := $(VENV)/actionlint/bin/actionlint

# PyPI has no Helm. The Kubernetes checks use the one on the PATH, or install this version with micromamba.
HELM := $(VENV)/helm/bin/helm
HELM_VERSION := 4.2
FIND_HELM = @if ! command -v helm >/dev/null && command -v micromamba >/dev/null; then $(MAKE) --silent $(HELM); fi

# The programs of the node that `make k8s-live` starts.
KUBERNETES := $(VENV)/kubernetes/bin/kubelet
KUBERNETES_VERSION := 1.34.3

# Patroni, for `dockyard up --ha`. The CLI finds it in this directory.
PATRONI := $(VENV)/servers/patroni/bin/patroni
# Under root, Patroni runs as another user, which cannot use a Python in root's home directory.
PATRONI_PYTHON ?= $(if $(filter 0,$(shell id -u)),$(firstword $(wildcard /usr/bin/python3) $(PYTHON)),$(PYTHON))

# The stamp file of Cassandra's jars, which come from Maven. The drills find them in this directory.
CASSANDRA := $(VENV)/servers/cassandra/.installed
HAS_JAVA := command -v java >/dev/null && command -v mvn >/dev/null

# What the pinned requirements support without a compiler. Python versions between these two work too.
PLATFORMS := x86_64-manylinux_2_36 aarch64-manylinux_2_36 aarch64-apple-darwin
PYTHON_VERSIONS := 3.11 3.15
CHECK_WHEELS := MACOSX_DEPLOYMENT_TARGET=15.0 $(UV_PIP) install --quiet --dry-run --no-deps --only-binary :all: \
  --target $(VENV)/pins-check

# Restate and DBOS, for `make bench-peers`. The Restate server comes from npm.
PEERS := $(VENV)/peers/bin/granian
RESTATE_VERSION := 1.8.1

# The stamp file of the documentation tools, which only `make docs` installs.
DOCS_TOOLS := $(VENV)/.docs
DOCS_PORT ?= 8000

# The stamp file of the official AsyncAPI parser, which comes from npm.
ASYNCAPI_PARSER_VERSION := 3.6.6
ASYNCAPI_PARSER := $(VENV)/asyncapi/.$(ASYNCAPI_PARSER_VERSION)

# The environment of `make test-minimum`. It is resolved afresh each time, so it is not pinned or hashed.
MINIMUM := $(VENV)/minimum

# The environment of `make test-example`, which has only the framework's wheel and its dependencies.
EXAMPLE := $(VENV)/example

SOURCES := libs services lab examples proto docs/builder tests
# The tests start subprocesses while gRPC is running. gRPC's fork handlers can abort a child before it calls exec.
export GRPC_ENABLE_FORK_SUPPORT := false
# The tests start hundreds of processes. Without cached bytecode, each one would compile every module again.
export PYTHONDONTWRITEBYTECODE :=
# The protobuf baseline for `buf breaking`. Later changes must stay compatible with it.
ACCEPTED := proto/accepted.binpb

# A virtual environment's scripts contain its absolute path, so recreate it if the checkout was moved or copied.
IS_HERE := grep -qF '$(CURDIR)/$(VENV)/' $(BIN)/pip 2>/dev/null
$(shell $(IS_HERE) || rm -f $(UV))

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

.PHONY: help
help: ## List the targets
	@echo 'Dockyard. Use ARGS="…" to pass arguments to demo, bench, dev, up, audit and the tests.'
	@echo
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' Makefile

.PHONY: install
install: $(CLI) ## Install the services and the dockyard command into .venv, with hash checking
	@$(INSTALL_SERVERS) postgres redis-server

.PHONY: setup
setup: $(STAMP) ## Install everything, including the development tools
	@$(INSTALL_SERVERS) postgres redis-server etcd

.PHONY: install-ha
install-ha: $(CLI) $(PATRONI) ## Also install Patroni and etcd, for `dockyard up --ha` and `dockyard drill failover`
	@$(INSTALL_SERVERS) etcd

.PHONY: install-cassandra
install-cassandra: $(CLI) $(CASSANDRA) ## Also install Cassandra, for the drills `cassandra` and `cap`; needs Java 17 and Maven

$(UV): requirements/uv.txt
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || { \
	  echo "Dockyard needs Python 3.11 or newer: install it, or select it with make PYTHON=/path/to/python3." >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
	  echo "This Python has no venv module: install it (Debian: apt-get install python3-venv)." >&2; exit 1; }
	@echo "Installing uv into $(VENV)." >&2
	@$(IS_HERE) && $(BIN)/python -m pip --version >/dev/null 2>&1 || $(PYTHON) -m venv --clear $(VENV)
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --require-hashes -r $<
	@touch $@

# Bytecode is compiled once here. Otherwise six services would compile the same modules at their first start.
$(CLI): $(UV) requirements/tools.txt requirements/build.txt $(SERVERS) $(PROJECTS)
	@echo "Installing Dockyard into $(VENV)." >&2
	@$(INSTALL) --python $(VENV) --compile-bytecode -r requirements/tools.txt -r requirements/build.txt
	@$(UV_PIP) install --quiet --python $(VENV) --no-deps --no-build-isolation --editable libs --editable .
	@$(INSTALL_SERVERS) postgres redis-server
	@touch $@

$(STAMP): $(CLI) requirements/dev.txt
	@echo "Installing the development tools into $(VENV)." >&2
	@$(INSTALL) --python $(VENV) --compile-bytecode -r requirements/dev.txt
	@$(INSTALL_SERVERS) etcd
	@touch $@

$(DOCS_TOOLS): $(CLI) requirements/docs.txt
	@echo "Installing the documentation tools into $(VENV)." >&2
	@$(INSTALL) --python $(VENV) -r requirements/docs.txt
	@touch $@

$(ASYNCAPI_PARSER): $(UV)
	@npm install --silent --ignore-scripts --prefix $(@D) @asyncapi/parser@$(ASYNCAPI_PARSER_VERSION)
	@touch $@

$(GENERATOR): requirements/generator.txt $(UV)
	@$(PYTHON) -m venv --clear --without-pip $(VENV)/generator
	@$(INSTALL) --python $(VENV)/generator -r $<
	@touch $@

$(DEPLOY_TOOLS): requirements/deploy.txt $(UV)
	@$(PYTHON) -m venv --clear --without-pip $(VENV)/deploy
	@$(INSTALL) --python $(VENV)/deploy -r $<
	@touch $@

$(PATRONI): requirements/patroni.txt $(UV)
	@$(PATRONI_PYTHON) -m venv --clear --without-pip $(VENV)/servers/patroni
	@$(INSTALL) --python $(VENV)/servers/patroni --compile-bytecode -r $<
	@touch $@

$(CASSANDRA): requirements/cassandra.xml | $(UV)
	@$(HAS_JAVA) || { echo "Cassandra needs Java 17 and Maven (Debian: apt-get install openjdk-17-jre-headless maven)." >&2; exit 1; }
	@echo "Installing Cassandra into $(@D)." >&2
	@rm -rf $(@D)
	@mvn --quiet --batch-mode --strict-checksums --file $< -DincludeScope=runtime -DoutputDirectory=$(CURDIR)/$(@D) \
	  org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies
	@touch $@

$(ACTIONLINT): | $(UV)
	@micromamba create --quiet --yes --override-channels --channel conda-forge --prefix $(CURDIR)/$(VENV)/actionlint actionlint

$(HELM): | $(UV)
	@micromamba create --quiet --yes --override-channels --channel conda-forge --prefix $(CURDIR)/$(VENV)/helm \
	  kubernetes-helm=$(HELM_VERSION)

$(KUBERNETES): | $(UV)
	@echo "Installing Kubernetes into $(VENV)/kubernetes." >&2
	@micromamba create --quiet --yes --override-channels --channel conda-forge --prefix $(CURDIR)/$(VENV)/kubernetes \
	  $(foreach part,server node client,kubernetes-$(part)=$(KUBERNETES_VERSION)) etcd coredns cni-plugins

$(PEERS): requirements/peers.txt $(UV)
	@$(PYTHON) -m venv --clear --without-pip $(VENV)/peers
	@$(INSTALL) --python $(VENV)/peers -r $<
	@npm install --silent --ignore-scripts --prefix $(VENV)/peers @restatedev/restate-server@$(RESTATE_VERSION)
	@touch $@

.PHONY: fmt
fmt: $(STAMP) ## Format the code and sort its imports
	$(BIN)/ruff check --fix-only --quiet .
	$(BIN)/ruff format .

.PHONY: lint
lint: $(STAMP) ## Check formatting and lint rules
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .

.PHONY: types
types: $(STAMP) ## Check types with mypy in strict mode
	$(BIN)/mypy $(SOURCES)

.PHONY: arch
arch: $(STAMP) ## Check the import contracts
	$(BIN)/lint-imports --no-logo

.PHONY: workflows-check
workflows-check: ## Check the GitHub Actions workflows; needs actionlint, or micromamba to install it
	@if command -v actionlint >/dev/null; then actionlint .github/workflows/*.yml; \
	elif command -v micromamba >/dev/null; then \
	  $(MAKE) --no-print-directory $(ACTIONLINT) && $(ACTIONLINT) .github/workflows/*.yml; \
	else echo "workflows-check skipped: install actionlint."; fi

.PHONY: pins-check
pins-check: $(UV) ## Check that every pinned package has a wheel for each supported platform and Python version
	@for platform in $(PLATFORMS); do for python in $(PYTHON_VERSIONS); do \
	  echo "$$platform, Python $$python"; \
	  $(CHECK_WHEELS) --python-platform $$platform --python-version $$python -r requirements/dev.txt || exit 1; \
	done; $(CHECK_WHEELS) --python-platform $$platform --python-version 3.11 -r $(SERVERS) || exit 1; done

.PHONY: smells
smells: $(STAMP) ## Report long files, long functions and long parameter lists (never fails)
	@$(BIN)/python -m tests.architecture.code_size_report

.PHONY: proto
proto: $(STAMP) ## Regenerate the stubs from proto/
	PATH="$(CURDIR)/$(BIN):$$PATH" $(BIN)/python proto/generate_stubs.py

.PHONY: proto-check
proto-check: proto ## Check the protobuf files for stale stubs, lint errors and breaking changes
	@git diff --exit-code -- proto "*_pb2*" && \
	  test -z "$$(git ls-files --others --exclude-standard proto "*_pb2*")" || { \
	  echo "The generated stubs are out of date: run make proto and commit the changes." >&2; exit 1; }
	$(BIN)/buf lint
	$(BIN)/buf breaking --against $(ACCEPTED)

.PHONY: proto-accept
proto-accept: $(STAMP) ## Make the current protobuf files the compatibility baseline (for a release)
	$(BIN)/buf build --exclude-source-info -o $(ACCEPTED)

.PHONY: test
test: $(STAMP) ## Run the tests, except the slow ones of `make sweep`
	$(BIN)/python -m pytest --numprocesses auto --dist loadfile --no-loadscope-reorder -m 'not sweep' $(ARGS)

.PHONY: sweep
sweep: $(STAMP) $(GENERATOR) ## Run the slow tests: every fault, crash point, interleaving and README command
	$(BIN)/python -m pytest --numprocesses auto --dist loadgroup -m sweep $$(grep -rl --include='*.py' pytest.mark.sweep tests) $(ARGS)

.PHONY: mutants
mutants: $(STAMP) ## Run mutation tests: inject bugs one at a time and check that the tests fail
	$(BIN)/python -m tests.mutants $(ARGS)

.PHONY: simulate
simulate: $(STAMP) ## Run thousands of seeded saga simulations; DOCKYARD_SEED and DOCKYARD_SEEDS select the seeds
	$(BIN)/python -m pytest --numprocesses auto --quiet tests/simulation/saga_fault_seed_sweep.py $(ARGS)

.PHONY: soak
soak: $(STAMP) ## Run each fault injection test for three minutes
	DOCKYARD_FAULT_SECONDS=180 $(BIN)/python -m pytest --numprocesses 4 --dist worksteal tests/faults $(ARGS)

.PHONY: fuzz
fuzz: $(STAMP) ## Fuzz the REST and gRPC APIs; DOCKYARD_FUZZ_SEED=2 selects another seed
	DOCKYARD_FUZZ_EXAMPLES=$${DOCKYARD_FUZZ_EXAMPLES:-100} DOCKYARD_FUZZ_CALLS=$${DOCKYARD_FUZZ_CALLS:-200} \
	  $(BIN)/python -m pytest tests/e2e/test_openapi_conformance.py tests/e2e/test_grpc_fuzzing.py $(ARGS)

.PHONY: test-clients
test-clients: $(STAMP) ## Generate and test Go and TypeScript clients; needs those toolchains
	$(BIN)/python -m pytest tests/e2e/clients/example_client_checks.py $(ARGS)

.PHONY: test-console
test-console: $(STAMP) ## Test the web console in a browser, and save screenshots to build/screenshots; needs Chromium
	$(BIN)/python -m pytest -rs tests/console/browser_checks.py $(ARGS)

.PHONY: screenshots
screenshots: $(STAMP) ## Retake the console's screenshots in docs/images; needs Chromium
	$(BIN)/python -m tests.console.screenshots

.PHONY: test-drills
test-drills: $(STAMP) $(PATRONI) ## Run a short version of every drill, with its control group, and `dockyard up --ha`
	$(BIN)/python -m pytest -rs tests/e2e/drill_checks.py tests/e2e/high_availability_checks.py $(ARGS)

.PHONY: test-participant
test-participant: $(STAMP) ## Add a checkout participant to a copy of the shop, and run the whole contract suite there
	$(BIN)/python -m pytest --capture=no tests/new_participant/full_suite_checks.py $(ARGS)

.PHONY: test-tour
test-tour: $(STAMP) $(PATRONI) ## Run all stops of `dockyard tour`; those on Cassandra need `make install-cassandra`
	$(BIN)/python -m pytest -rs tests/e2e/tour_checks.py $(ARGS)

.PHONY: test-keycloak
test-keycloak: $(STAMP) ## Test the shop with tokens from a real Keycloak, including a key rotation; needs Java and Maven
	$(BIN)/python -m pytest -rs tests/e2e/access/keycloak_checks.py $(ARGS)

.PHONY: test-cassandra
test-cassandra: $(STAMP) ## Test the carts' Cassandra adapter on three nodes; needs Java 17 and Maven
	@if $(HAS_JAVA); then $(MAKE) --no-print-directory $(CASSANDRA) && \
	  $(BIN)/python -m pytest -rs tests/conformance/cassandra_checks.py $(ARGS); \
	else echo "test-cassandra skipped: install Java 17 and Maven, which are needed to get and run Cassandra."; fi

.PHONY: test-observability
test-observability: $(STAMP) ## Test tracing, dashboards and alerts with Jaeger and Prometheus; needs Go and Prometheus
	$(BIN)/python -m pytest tests/deploy/observability/stack_checks.py $(ARGS)

.PHONY: docs
docs: $(DOCS_TOOLS) ## Build the documentation site into build/site, and check its links
	$(BIN)/python -m docs.builder

.PHONY: docs-serve
docs-serve: docs ## Build the documentation site and serve it at http://127.0.0.1:8000; DOCS_PORT selects another port
	$(BIN)/python -m http.server --bind 127.0.0.1 --directory build/site $(DOCS_PORT)

.PHONY: asyncapi-check
asyncapi-check: $(STAMP) ## Validate the output of `dockyard asyncapi` with the official parser; needs npm
	@if command -v npm >/dev/null; then $(MAKE) --no-print-directory $(ASYNCAPI_PARSER) && \
	  NODE_PATH=$(CURDIR)/$(VENV)/asyncapi/node_modules $(BIN)/python -m pytest tests/docs/asyncapi_checks.py $(ARGS); \
	else echo "asyncapi-check skipped: install npm, which is needed to get the AsyncAPI parser."; fi

.PHONY: wheel
wheel: $(CLI) ## Build the framework's wheel into dist/
	cd libs && ../$(BIN)/python -m hatchling build --target wheel --directory ../dist

# The wheel's own metadata selects the dependencies. The constraints file pins their versions and hashes.
.PHONY: test-example
test-example: $(STAMP) wheel ## Install the wheel into an empty environment, and test examples/travel and a generated project there
	@$(PYTHON) -m venv --clear --without-pip $(EXAMPLE)
	@wheel=$$(ls -t dist/dockyard-*.whl | head -n 1) && \
	  hash=$$($(BIN)/python -m pip hash $$wheel | tail -n 1) && \
	  echo "./$$wheel[testing] $$hash" > $(EXAMPLE)/wheel.txt
	$(INSTALL) --python $(EXAMPLE) -r $(EXAMPLE)/wheel.txt -c requirements/dev.txt
	@ln -s ../servers $(EXAMPLE)/servers
	DOCKYARD_EXAMPLE_VENV=$(CURDIR)/$(EXAMPLE) $(BIN)/python -m pytest --capture=no \
	  tests/examples/wheel_checks.py tests/examples/generator_checks.py $(ARGS)

.PHONY: test-tutorial
test-tutorial: $(STAMP) ## Follow the tutorial in an empty directory, from the installation to the last command
	$(BIN)/python -m pytest tests/examples/tutorial_checks.py $(ARGS)

.PHONY: images
images: ## Build the service image and the CLI image
	deploy/images

.PHONY: sbom
sbom: $(DEPLOY_TOOLS) ## Print the software bill of materials of the service image, as SPDX
	@$(dir $(DEPLOY_TOOLS))syft scan --quiet --output spdx-json \
	  "docker:$${DOCKYARD_IMAGE:-dockyard}:$${DOCKYARD_VERSION:-local}"

.PHONY: compose-demo
compose-demo: $(STAMP) ## Start the platform in containers, place 500 orders, kill two processes, run the audit
	$(BIN)/python -m tests.deploy.compose_demo

.PHONY: k8s-check
k8s-check: $(STAMP) $(DEPLOY_TOOLS) ## Render the overlays and the Helm chart, and check schemas, pod security, network policies and limits
	$(FIND_HELM)
	PATH="$(CURDIR)/$(dir $(DEPLOY_TOOLS)):$$PATH:$(CURDIR)/$(dir $(HELM))" $(BIN)/python -m pytest -rs \
	  tests/deploy/kubernetes_manifest_checks.py tests/deploy/kubernetes_chart_checks.py $(ARGS)

.PHONY: k8s-live
k8s-live: $(STAMP) ## Run the Helm chart and the dev overlay in real pods, under load; needs root and Docker, or DOCKYARD_KUBE_CONTEXT
	$(FIND_HELM)
	@if [ -z "$$DOCKYARD_KUBE_CONTEXT" ] && command -v micromamba >/dev/null; then \
	  $(MAKE) --no-print-directory $(KUBERNETES); fi
	PATH="$$PATH:$(CURDIR)/$(VENV)/kubernetes/bin:$(CURDIR)/$(VENV)/kubernetes/lib/cni:$(CURDIR)/$(dir $(HELM))" \
	  $(BIN)/python -m pytest -v -rs tests/deploy/kubernetes_live_checks.py $(ARGS)

.PHONY: compose-test
compose-test: $(STAMP) $(DEPLOY_TOOLS) ## Test Docker Compose under load: the gateway, upgrade, rollback, backup and restore
	$(BIN)/python -m pytest tests/deploy/compose_checks.py tests/deploy/gateway_checks.py $(ARGS)

.PHONY: test-project-compose
test-project-compose: $(STAMP) ## Generate a project, add a service, and run a saga in its Compose file; needs Docker
	$(BIN)/python -m pytest tests/deploy/project_compose_checks.py $(ARGS)

.PHONY: test-unit
test-unit: $(STAMP) ## Run the tests that start no process and open no socket
	$(BIN)/python -m pytest tests/unit tests/transcripts tests/simulation $(ARGS)

.PHONY: test-minimum
test-minimum: $(UV) ## Run the unit tests with the lowest versions that the pyproject.toml files allow
	@$(PYTHON) -m venv --clear --without-pip $(MINIMUM)
	$(UV_PIP) install --quiet --python $(MINIMUM) --resolution lowest-direct --all-extras $(addprefix -r ,$(PROJECTS))
	@$(UV_PIP) install --quiet --python $(MINIMUM) --no-deps --no-build-isolation --editable libs --editable .
	$(MINIMUM)/bin/python -m pytest tests/unit $(ARGS)

.PHONY: transcripts
transcripts: $(STAMP) ## Regenerate the expected output in tests/transcripts; review the diff afterwards
	DOCKYARD_REWRITE_TRANSCRIPTS=1 $(BIN)/python -m pytest tests/transcripts $(ARGS)

.PHONY: demo
demo: $(CLI) ## Start the platform, place 500 orders, kill two services, run the audit
	$(BIN)/dockyard demo $(ARGS)

.PHONY: bench
bench: $(CLI) ## Measure finished orders per second, latency and CPU per order
	$(BIN)/dockyard bench $(ARGS)

.PHONY: bench-attacks
bench-attacks: $(STAMP) ## Measure how hostile requests affect other clients; ARGS=headers selects attacks by name
	$(BIN)/python -m lab.benchmarks.attacks $(ARGS)

.PHONY: bench-traces
bench-traces: $(STAMP) ## Measure the cost of tracing all orders, and 10% of them
	$(BIN)/python -m lab.benchmarks.ab traces $(ARGS)

.PHONY: bench-replicas
bench-replicas: $(STAMP) ## Compare the cost per order with one and with three replicas of the order service
	$(BIN)/python -m lab.benchmarks.ab replicas $(ARGS)

.PHONY: bench-console
bench-console: $(STAMP) ## Measure the console's page times with 100,000 orders, and its cost in throughput
	$(BIN)/python -m lab.benchmarks.console $(ARGS)

.PHONY: bench-peers
bench-peers: $(STAMP) ## Measure the same four-step saga on Dockyard, Restate and DBOS; needs npm
	@if command -v npm >/dev/null; then $(MAKE) --no-print-directory $(PEERS) && $(BIN)/python -m tests.workflow_engine_benchmark $(ARGS); \
	else echo "bench-peers skipped: install npm, which is needed to get the Restate server."; fi

.PHONY: compare
compare: $(STAMP) ## Compare the coordination modes under the same orders and faults
	$(BIN)/dockyard compare $(ARGS)

.PHONY: dev
dev: $(CLI) ## Run the platform in the foreground, and restart a service when its files change
	$(BIN)/dockyard dev $(ARGS)

.PHONY: up
up: $(CLI) ## Start the platform in the background
	$(BIN)/dockyard up --detach $(ARGS)

.PHONY: down
down: $(CLI) ## Stop the platform
	$(BIN)/dockyard down $(ARGS)

.PHONY: audit
audit: $(CLI) ## Check all databases for lost money, stock or orders
	$(BIN)/dockyard audit $(ARGS)

.PHONY: lock
lock: $(UV) ## Regenerate the pinned requirements; UPGRADE=--upgrade selects the newest versions
	$(LOCK) $(UPGRADE) $(PROJECTS) -o requirements/runtime.txt
	$(LOCK) $(UPGRADE) --all-extras -c requirements/runtime.txt $(PROJECTS) -o requirements/dev.txt
	$(LOCK) $(UPGRADE) --extra cli -c requirements/dev.txt $(PROJECTS) -o requirements/tools.txt
	$(LOCK) $(UPGRADE) -c requirements/dev.txt requirements/build.in -o requirements/build.txt
	$(LOCK) $(UPGRADE) -c requirements/dev.txt requirements/servers.in -o $(SERVERS)
	$(LOCK) $(UPGRADE) -c requirements/dev.txt requirements/docs.in -o requirements/docs.txt
	$(LOCK) $(UPGRADE) requirements/generator.in -o requirements/generator.txt
	$(LOCK) $(UPGRADE) requirements/deploy.in -o requirements/deploy.txt
	$(LOCK) $(UPGRADE) requirements/patroni.in -o requirements/patroni.txt
	$(LOCK) $(UPGRADE) requirements/peers.in -o requirements/peers.txt
	$(LOCK) $(UPGRADE) requirements/uv.in -o requirements/uv.txt

.PHONY: ci
ci: ## Run every CI check
	.ci/run
