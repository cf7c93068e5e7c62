# Two images; docs/guides/platforms.md has the commands that run them.
#   docker build -t splitbrain .                          the command, with the client libraries of all built-in targets
#   docker build -t splitbrain-agent --target agent .     what the fault agent needs on a Kubernetes node; a run sends it the agent's code
# If your network has its own certificate authority, copy its bundle to build-ca.crt beside this file. Only pip uses it, and only in the build.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS agent
RUN apt-get -qq -o Acquire::Retries=3 update \
    && DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=3 install -y --no-install-recommends python3 nftables iproute2 e2fsprogs \
    && rm -rf /var/lib/apt/lists/*
CMD ["python3"]

FROM agent AS runtime
RUN apt-get -qq -o Acquire::Retries=3 update \
    && DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=3 install -y --no-install-recommends \
        ca-certificates openssh-client python3-venv tini \
    && rm -rf /var/lib/apt/lists/*

FROM runtime AS build
ARG EXTRAS=opensearch,s3
ARG PIP_INDEX_URL
COPY . /source
RUN if [ -f /source/build-ca.crt ]; then export PIP_CERT=/source/build-ca.crt; fi \
    && python3 -m venv /opt/splitbrain \
    && /opt/splitbrain/bin/pip install --quiet --no-cache-dir --disable-pip-version-check "/source[${EXTRAS}]"
# A release's source has its kernels already. From any other this takes a few minutes; `--build-arg KERNELS=` skips it.
ARG KERNELS=yes
RUN if [ -n "${KERNELS}" ]; then /opt/splitbrain/bin/python -m splitbrain.harness.check.jobs.prepare_kernels; fi

FROM runtime AS splitbrain
COPY --from=build /opt/splitbrain /opt/splitbrain
# With `docker run --user`, the user has no home, and may not write to /work unless it is mounted.
ENV PATH=/opt/splitbrain/bin:${PATH} XDG_CACHE_HOME=/tmp/cache
RUN mkdir -m 1777 /work
WORKDIR /work
# tini reaps the orphans of killed nodes, also with `--pid host`.
ENTRYPOINT ["tini", "-s", "--", "splitbrain"]
CMD ["--help"]
