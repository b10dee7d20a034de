name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to replay. Leave empty for a new one.

permissions:
  contents: read

jobs:
  checks:
    strategy:
      fail-fast: false
      matrix:
        script: [full, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The scripts install Debian's packages. Some campaigns mount loop devices and create memory cgroups.
    container:
      image: node:26-bookworm
      options: --init --shm-size 2g --privileged --cgroupns host
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The upgrade campaign builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
      - run: .ci/${{ matrix.script }}
        env:
          TEST_SEED: ${{ inputs.seed }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: failure()
        with:
          name: test-output-${{ matrix.script }}
          path: test-output

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - name: Audit the libraries that main bundles
        run: npm ci && npm run audit
      - name: Audit the latest release, with its Node.js
        if: ${{ !cancelled() && vars.PUBLISH_RELEASES == 'true' }}
        run: |
          gh release download --pattern '*.cdx.json' --dir release
          npm run audit -- release/*.cdx.json
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Audit the tools that build and test
        if: ${{ !cancelled() }}
        run: npm audit
