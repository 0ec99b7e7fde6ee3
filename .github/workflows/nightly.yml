# What takes too long for every change. The gate uses fixed seeds, and this workflow draws new ones.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      - name: Draw the first seed
        run: echo "JATAH_TEST_SEED=$(shuf -i 1-1000000000000 -n 1)" | tee -a "$GITHUB_ENV" "$GITHUB_STEP_SUMMARY"
      - run: JATAH_TEST_SCALE=500 go test ./hybrid -run '^TestSimulation$' -timeout 5h
      - if: ${{ !cancelled() }}
        run: JATAH_TEST_SCALE=10 go test ./... -timeout 40m
      - if: ${{ !cancelled() }}
        run: JATAH_TEST_SCALE=10 go -C test/schemas test -count=1
      - if: ${{ !cancelled() }}
        run: JATAH_TEST_SCALE=10 go -C server/envoy test ./... -timeout 40m
      - if: ${{ !cancelled() }}
        run: go test ./test/cluster/operation -run TestLongRuns -seeds 300 -timeout 1h
      - if: ${{ !cancelled() }}
        run: JATAH_TEST_SEED=1 go test ./hybrid -run TestOperationMutants -mutants -timeout 1h

  race:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      # The step race of .ci/run says why this takes one processor.
      - run: go test -race -cpu 1 ./test/cluster/... -timeout 80m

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
          go-version: "1.26"
          check-latest: true
      - run: go test ./... -timeout 30m
      # Windows skips the tests that run clusters of processes, so only the demo starts one there.
      - if: ${{ !cancelled() }}
        run: go run ./cmd/jatah demo

  chaos:
    strategy:
      fail-fast: false
      matrix:
        topology: ["-nodes 5", "-nodes 6 -stateless 3"]
    runs-on: ubuntu-latest
    timeout-minutes: 50
    container:
      image: golang:1.26
      options: --privileged --init # for the faults of the network, the disk and the clock
    env:
      GOFLAGS: -buildvcs=false # The runner's user owns the checkout, and Git would refuse it to root.
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: .ci/run tools
      - name: Draw the seed
        run: echo "SEED=$(shuf -i 1-1000000000 -n 1)" | tee -a "$GITHUB_ENV" "$GITHUB_STEP_SUMMARY"
      - run: go -C test/chaos run . -duration 30m -seed "$SEED" -rate 40 ${{ matrix.topology }} -o /tmp/chaos
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v4
        with:
          name: chaos-${{ strategy.job-index }}
          path: |
            /tmp/chaos/*/timeline.txt
            /tmp/chaos/*/n*/log

  java:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: golang:1.26 # Debian and root, as .ci/run expects
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: .ci/run java

  systemd:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: golang:1.26 # Debian and root, as .ci/run expects
      options: --privileged --init # for the namespaces and the cgroup in which systemd boots
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # The runner's user owns the checkout, and Git would refuse it to root.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run systemd

  kubernetes:
    runs-on: ubuntu-latest # has kind, kubectl and helm. The pods need the 4 cores that public repositories get.
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      - run: kind create cluster --kubeconfig "$RUNNER_TEMP/kind" --wait 5m
      # Root installs buildah, and builds the images with it.
      - run: >-
          sudo env "PATH=$PATH" "JATAH_TEST_KUBECONFIG=$RUNNER_TEMP/kind"
          JATAH_TEST_LOAD_IMAGE="kind load image-archive" .ci/run kubernetes
