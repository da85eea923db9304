# One image for all services: `docker run IMAGE order` starts a service, and `docker run IMAGE order migrate` migrates its
# database. The `tools` target adds the CLI and lab/.
# PYTHON_IMAGE must be a Debian image with Python 3.15 or newer and venv.
ARG PYTHON_IMAGE=docker.io/library/python:3.15-slim-bookworm

# hadolint ignore=DL3006
FROM ${PYTHON_IMAGE} AS packages
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1
# runtime-kafka.txt adds the extra `dockyard[kafka]`.
ARG REQUIREMENTS=runtime.txt
COPY requirements/${REQUIREMENTS} /tmp/runtime.txt
# The optional secret `ca` is the CA certificate of a private package registry. Without it, pip uses its default CAs.
RUN --mount=type=secret,id=ca,target=/tmp/ca.pem \
    if [ -s /tmp/ca.pem ]; then export PIP_CERT=/tmp/ca.pem; fi \
 && python3 -m venv /opt/dockyard \
 && /opt/dockyard/bin/pip install --quiet --only-binary :all: --require-hashes -r /tmp/runtime.txt

# Remove the installers, tests, type stubs, C sources and unused SQL dialects, then add the application.
FROM packages AS runtime
RUN /opt/dockyard/bin/pip uninstall --quiet --yes setuptools pip \
 && find /opt/dockyard -type d \( -name tests -o -path '*/sqlalchemy/testing' -o -path '*/sqlalchemy/dialects/m*sql' \
      -o -path '*/sqlalchemy/dialects/oracle' \) -prune -exec rm -r {} + \
 && find /opt/dockyard -type f -regex '.*\.\(pyi\|pyx\|pxd\|c\|h\)' -delete
COPY libs/pyproject.toml deploy/register_package.py /tmp/
COPY libs/dockyard /srv/libs/dockyard
COPY libs/shop /srv/libs/shop
COPY services /srv/services
# The .pyi files that are not generated stay: the framework's packages
# read their lists of exports from them. COPY keeps the modes of the checkout, which other users may be unable to read.
RUN find /srv -name '*_pb2*.pyi' -delete \
 && /opt/dockyard/bin/python -m compileall -q /srv \
 && chmod -R a+rX /srv \
 && cp /srv/libs/dockyard/process/readiness_probe.py /opt/dockyard/ \
 && /opt/dockyard/bin/python /tmp/register_package.py

FROM packages AS cli
COPY requirements/tools.txt /tmp/
RUN --mount=type=secret,id=ca,target=/tmp/ca.pem \
    if [ -s /tmp/ca.pem ]; then export PIP_CERT=/tmp/ca.pem; fi \
 && /opt/dockyard/bin/pip install --quiet --only-binary :all: --require-hashes -r /tmp/tools.txt \
 && /opt/dockyard/bin/pip uninstall --quiet --yes setuptools pip
COPY libs/pyproject.toml deploy/register_package.py /tmp/
COPY --from=runtime /opt/dockyard/readiness_probe.py /opt/dockyard/
# Everything that .dockerignore lists.
COPY . /srv
RUN /opt/dockyard/bin/python -m compileall -q /srv \
 && chmod -R a+rX /srv \
 && /opt/dockyard/bin/python /tmp/register_package.py /srv \
 && printf '#!/bin/sh\nexec /opt/dockyard/bin/python -P -m dockyard_cli "$@"\n' > /opt/dockyard/bin/dockyard \
 && chmod 755 /opt/dockyard/bin/dockyard

# hadolint ignore=DL3006
FROM ${PYTHON_IMAGE} AS bare
# The official image has no bytecode for the standard library, so every start of a process would compile it.
RUN python3 -m compileall -q -x '/(site-packages|tests?)/' "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
ENV PATH=/opt/dockyard/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 GRPC_ENABLE_FORK_SUPPORT=false
LABEL org.opencontainers.image.title="Dockyard" \
      org.opencontainers.image.description="A microservices reference platform: order, payment, inventory, shipping" \
      org.opencontainers.image.licenses="Apache-2.0"
WORKDIR /srv

FROM bare AS tools
COPY --from=cli /opt/dockyard /opt/dockyard
COPY --from=cli /srv /srv
# The mount points of the secrets, the configuration and PostgreSQL's data. A new volume inherits the owner of the directory
# on which it is first mounted.
RUN services=$(python -c 'from dockyard_cli import System; print(*System.find().services)') \
 && for owner in $services postgres redis prometheus tools; do mkdir -p "/secrets/$owner"; done \
 && for service in $services; do mkdir "/secrets/$service-owner"; done \
 && mkdir -p /config/gateway /config/observability \
 && install -d -o 999 -g 999 -m 700 /var/lib/postgresql/data \
 && chown -R 65532:65532 /config /secrets && chmod 700 /secrets
USER 65532:65532
ENTRYPOINT ["dockyard"]

FROM bare AS service
COPY --from=runtime /opt/dockyard /opt/dockyard
COPY --from=runtime /srv /srv
USER 65532:65532
ENTRYPOINT ["python", "-P", "-m", "dockyard"]
