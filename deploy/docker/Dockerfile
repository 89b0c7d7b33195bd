# A small image with the server and the CLI. Build it from the root of the repository:
#
#     docker build -f deploy/docker/Dockerfile -t flotilla .
#
# The build context has no Git history, so --version reports the commit as unknown unless you add:
#
#     --build-arg FLOTILLA_BUILD_COMMIT="$(git rev-parse --short=10 HEAD)"
#
# To skip compilation and use binaries built elsewhere (on the same Debian release or an older one), run:
#
#     docker build -f deploy/docker/Dockerfile --build-arg BINARIES=given -t flotilla .
#
# This copies them from target/release.
ARG BINARIES=build
ARG DEBIAN=bookworm

FROM rust:1.95-slim-${DEBIAN} AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends clang g++ libclang-dev make \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
ARG FLOTILLA_BUILD_COMMIT
RUN if [ -z "${FLOTILLA_BUILD_COMMIT:-}" ]; then unset FLOTILLA_BUILD_COMMIT; fi \
    && cargo build --release --locked -p flotilla-server -p flotilla-cli \
    && mkdir /out \
    && cp target/release/flotilla-server target/release/flotilla /out/

FROM scratch AS given
COPY target/release/flotilla-server target/release/flotilla /out/

FROM ${BINARIES} AS binaries

FROM debian:${DEBIAN}-slim
# The CAs that verify a bucket, a collector or an OpenID provider. A base image that has them needs no network here.
RUN [ -s /etc/ssl/certs/ca-certificates.crt ] \
    || { apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*; }
RUN groupadd --system --gid 7400 flotilla \
    && useradd --system --uid 7400 --gid 7400 --home-dir /var/lib/flotilla --no-create-home flotilla \
    && install -d -o flotilla -g flotilla -m 0700 /var/lib/flotilla
COPY --from=binaries /out/flotilla-server /out/flotilla /usr/bin/
COPY deploy/docker/start deploy/docker/healthy /usr/lib/flotilla/
COPY deploy/config/node.toml /etc/flotilla/node.toml
USER 7400:7400
VOLUME /var/lib/flotilla
# Ports for clients, peers, and health checks and metrics.
EXPOSE 7401 7501 7601
# Checks liveness, not readiness: a node that is waiting for other nodes must not be restarted.
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s --retries=6 CMD ["/usr/lib/flotilla/healthy"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/lib/flotilla/start"]
