# What takes too long for every change. The gate uses fixed seeds, and this workflow draws new ones.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 355
    container:
      # This image has no micromamba, so the step kubernetes and the tests of Traefik are skipped. Kubernetes has its
      # own job below.
      image: golang:1.27 # Debian and root, as .ci/run expects
      # The tests make namespaces and mount small disks. They also need an init that reaps killed processes.
      options: --privileged --init
    env:
      NIGHTLY_SIMULATION_SCALE: 500
      NIGHTLY_OPERATION_SEEDS: 300
      NIGHTLY_CHAOS_DURATION: 30m
      NIGHTLY_FUZZ_TIME: 30s
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests of upgrades need earlier commits
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      # The runner's user owns the checkout. Git would refuse it to root, and the test of upgrades would be skipped.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Draw the first seed
        run: echo "NIGHTLY_SEED=$(shuf -i 1-1000000000 -n 1)" | tee -a "$GITHUB_ENV" "$GITHUB_STEP_SUMMARY"
      - run: .ci/run nightly
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v4
        with:
          name: chaos
          path: |
            /tmp/jatah-chaos/*/timeline.txt
            /tmp/jatah-chaos/*/n*/log

  platforms:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-latest, windows-latest, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
      - run: go test ./... -timeout 40m
        env:
          JATAH_TEST_SCALE: 2 # for the slow scenarios and the tests with processes
      # Windows skips the tests that run clusters of processes, so only the demo starts one there.
      - if: ${{ !cancelled() }}
        run: go run ./cmd/jatah demo

  kubernetes:
    runs-on: ubuntu-latest # has kind, kubectl and helm. The pods need the 4 cores that public repositories get.
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
      - run: kind create cluster --kubeconfig "$RUNNER_TEMP/kind" --wait 5m
      # Root installs buildah, and builds the images with it.
      - run: >-
          sudo env "PATH=$PATH" "JATAH_TEST_KUBECONFIG=$RUNNER_TEMP/kind"
          JATAH_TEST_LOAD_IMAGE="kind load image-archive" .ci/run kubernetes
