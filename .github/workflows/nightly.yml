name: Nightly simulation

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: frameworks
            flags: --agents 2 --tasks 4
          - name: services
            flags: --services --agents 3 --schedulers 2 --tasks 2
          - name: services-one-master
            flags: --services --masters 1 --agents 4 --schedulers 1 --tasks 2
    steps:
      - uses: actions/checkout@v4
      # Without --seed, the first seed comes from the clock.
      - run: cargo run --locked --release -p proptests -- --hours 1 ${{ matrix.flags }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: plans-${{ matrix.name }}
          path: failure-*.json
