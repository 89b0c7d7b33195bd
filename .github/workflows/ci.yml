# Runs the check for every push and pull request, and the advisory check, the long tests and the builds of the client
# packages every week. Publishes a release for a tag v*. See docs/CONTRIBUTING.md.
name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: 17 2 * * 6

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # Debian 12 is the tested platform, and Rust 1.95 is the oldest supported compiler.
      image: rust:1.95-bookworm
      # Reaps the orphaned processes of tests.
      options: --init
    env: &check-environment
      # A standard runner guarantees only 14 GB of disk space.
      CARGO_INCREMENTAL: 0
      PIP_NO_CACHE_DIR: 1
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - &setup-node
        uses: actions/setup-node@v6
        with:
          node-version: 20
          package-manager-cache: false
      # It provides nextest, Helm, actionlint and cargo-deny.
      - &setup-micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/flotilla
            /usr/local/cargo/registry
          # No restore-keys: Cargo never deletes the builds of earlier dependencies, so the cache would keep growing.
          key: check-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/*', '.github/workflows/ci.yml') }}
      - &prepare-container
        name: Prepare the container
        # Git rejects a repository that belongs to another user.
        run: |
          chown -R "$(id -u)" .
          rustup component add clippy rustfmt
          apt-get update
          apt-get install -y --no-install-recommends golang-go systemd
      # A step that would be skipped fails the job, and therefore the release.
      - run: .ci/run --no-skips ${{ startsWith(github.ref, 'refs/tags/v') && '--all' || '' }}
      - name: Keep only the dependencies in the cache
        run: cargo clean --workspace --target-dir ~/.cache/flotilla/target

  # Not for every push, because a new advisory would fail unrelated changes.
  advisories:
    if: startsWith(github.ref, 'refs/tags/v') || github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - *setup-micromamba
      - run: scripts/advisories

  long-tests:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        command:
          # Each job takes every fourth piece.
          - scripts/soak list | sed -n 1~4p | xargs scripts/soak once
          - scripts/soak list | sed -n 2~4p | xargs scripts/soak once
          - scripts/soak list | sed -n 3~4p | xargs scripts/soak once
          - scripts/soak list | sed -n 4~4p | xargs scripts/soak once
          - scripts/sim --seeds 2000
          - scripts/mutants
          - scripts/fuzz 300
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      # Faults are injected with loop devices, namespaces and cgroups.
      options: --init --privileged
    env: *check-environment
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # Earlier releases are built from the history.
          fetch-depth: 0
      - *setup-node
      - *setup-micromamba
      - *prepare-container
      - run: apt-get install -y --no-install-recommends default-jdk-headless maven
      - run: ${{ matrix.command }}
        # Unlike a container's default shell, it has `pipefail`.
        shell: bash
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures-${{ strategy.job-index }}
          path: |
            ~/.local/state/flotilla/soak
            tests/fuzz/corpus

  clients:
    if: startsWith(github.ref, 'refs/tags/v') || github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        # Every runner has the architecture of its binaries, so it can load them. An image determines the oldest C library.
        include:
          - { platform: linux-x64, runner: ubuntu-24.04, image: manylinux_2_28_x86_64 }
          - { platform: linux-arm64, runner: ubuntu-24.04-arm, image: manylinux_2_28_aarch64 }
          - { platform: linux-x64-musl, runner: ubuntu-24.04, image: musllinux_1_2_x86_64 }
          - { platform: linux-arm64-musl, runner: ubuntu-24.04-arm, image: musllinux_1_2_aarch64 }
          - { platform: macos-x64, runner: macos-15-intel }
          - { platform: macos-arm64, runner: macos-15 }
          - { platform: windows-x64, runner: windows-2025 }
    name: clients (${{ matrix.platform }})
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # JavaScript actions do not run in every image, so only this step uses the container.
      - name: Build in a container
        if: matrix.image
        env:
          IMAGE: quay.io/pypa/${{ matrix.image }}
        run: |
          docker run --rm --volume "$PWD:/flotilla" --workdir /flotilla --env RUSTUP_TOOLCHAIN "$IMAGE" bash -euo pipefail -c '
            if command -v apk; then apk add nodejs npm; else dnf module install -y nodejs:22/common; fi
            curl --proto =https --tlsv1.2 -sSf https://sh.rustup.rs |
              sh -s -- -y --profile minimal --default-toolchain "$RUSTUP_TOOLCHAIN"
            git config --global safe.directory /flotilla
            PYTHON=python3.11 scripts/package-clients target/clients'
      - if: ${{ !matrix.image }}
        uses: actions/setup-node@v6
        with:
          node-version: 20
          package-manager-cache: false
      - if: ${{ !matrix.image }}
        uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Build on the runner
        if: ${{ !matrix.image }}
        run: |
          rustup toolchain install --profile minimal --no-self-update "$RUSTUP_TOOLCHAIN"
          PYTHON=python scripts/package-clients target/clients
      - uses: actions/upload-artifact@v6
        with:
          name: clients-${{ matrix.platform }}
          path: target/clients
          if-no-files-found: error

  package:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: clients
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The image determines the oldest glibc that the programs support. A release uses no cache.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - *setup-node
      - name: Prepare the container
        run: chown -R "$(id -u)" .
      - uses: actions/download-artifact@v7
        with:
          pattern: clients-*
          path: target/clients
      - run: FLOTILLA_CLIENTS=target/clients scripts/release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  # The only job that can write to the repository. It runs no code from the repository or its dependencies.
  publish:
    needs: [advisories, check, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check --strict SHA256SUMS
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs/changelog.md
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Flotilla ${GITHUB_REF_NAME#v}" \
            --notes "Read the [changelog]($changelog) before you upgrade."
