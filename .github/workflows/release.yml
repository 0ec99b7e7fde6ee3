# Publishes a release when its tag is pushed. CONTRIBUTING.md#make-a-release says what this repository must have set.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  publish:
    needs: ci
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write # the release, and the tags of the nested modules
    env:
      IMAGE: ${{ vars.IMAGE }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # A release uses nothing that another run has built.
      - name: Log in to the registry
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: |
          : "${IMAGE:?set the variable IMAGE of this repository}"
          docker login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}" <<<"$REGISTRY_TOKEN"
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2 # as in .ci/run
          args: release --clean
        env:
          GITHUB_TOKEN: ${{ github.token }}
