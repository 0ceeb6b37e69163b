name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  # On a branch, this builds and tests the packages without publishing them.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    # Unlike the default, this sets pipefail.
    shell: bash

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        # Native runners, because cli/package/build runs the binary that it has built.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::cannot release $GITHUB_REF_NAME: Cargo.toml has version $version"
            exit 1
          fi
          echo "VERSION=$version" >>"$GITHUB_ENV"
      - name: Install the build tools
        run: |
          sudo apt-get update -q
          sudo apt-get install -y -q --no-install-recommends build-essential dpkg-dev python3-venv rpm
          rustup toolchain install --profile minimal --no-self-update "$RUSTUP_TOOLCHAIN"
      - run: cli/package/build
      - name: Test the .deb
        run: |
          sudo apt-get install -y -q --no-install-recommends ./target/packages/mesolith_*.deb
          sudo cli/package/smoke-test /usr "$VERSION"
      - name: Test the tarball without root
        run: |
          prefix=$(mktemp -d)
          tar -xf target/packages/mesolith-*.tar.gz -C "$prefix" --strip-components=1
          cli/package/smoke-test "$prefix" "$VERSION"
      - name: Test the RPM with the oldest supported glibc
        run: |
          docker run --rm --init --volume "$PWD:/source:ro" --workdir /source almalinux:8 \
            sh -ec "rpm --install target/packages/mesolith-*.rpm; cli/package/smoke-test /usr $VERSION"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/packages/mesolith*
          if-no-files-found: error
          compression-level: 0

  macos-client:
    # Apple silicon.
    runs-on: macos-15
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install --profile minimal --no-self-update "$RUSTUP_TOOLCHAIN"
      # This also builds the binary.
      - run: cargo test --locked --release --package cli-client --test host_commands
      - name: Build the tarball
        run: |
          version=$(target/release/mesolith-client version | cut -d ' ' -f 2)
          name=mesolith-client-$version-macos-arm64
          mkdir -p "$name/bin" "$name/share/doc/mesolith"
          cp target/release/mesolith-client "$name/bin/mesolith"
          cp LICENSE NOTICE "$name/share/doc/mesolith"
          cli/package/licenses cli-client >"$name/share/doc/mesolith/THIRD-PARTY-LICENSES"
          "$name/bin/mesolith" man "$name/share/man/man1"
          tar -czf "$name.tar.gz" "$name"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-macos
          path: mesolith-client-*.tar.gz
          if-no-files-found: error
          compression-level: 0

  publish:
    if: github.ref_type == 'tag'
    needs: [packages, macos-client]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          merge-multiple: true
      - run: sha256sum mesolith* | tee SHA256SUMS
      # Neither command replaces a published file.
      - name: Attach the files to the release
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" mesolith* SHA256SUMS
          else
            source=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
            gh release create "$GITHUB_REF_NAME" mesolith* SHA256SUMS --verify-tag --title "Mesolith ${GITHUB_REF_NAME#v}" \
              --notes "See [Install]($source/docs/start/install.md) and the [changelog]($source/CHANGELOG.md)."
          fi
