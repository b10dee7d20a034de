name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      parts:
        description: Parts of .ci/full, separated by spaces. Leave empty for all.
      seed:
        description: The seed of a run to replay. Leave empty for a new one.

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The scripts install Debian's packages. Some campaigns mount loop devices and create memory cgroups.
    container:
      image: node:24-bookworm
      options: --init --shm-size 2g --privileged --cgroupns host
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade campaign builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run .ci/full
        shell: bash
        env:
          PARTS: ${{ inputs.parts }}
          TEST_SEED: ${{ inputs.seed }}
        run: |
          read -ra parts <<< "$PARTS"
          .ci/full "${parts[@]}"
      - uses: actions/upload-artifact@v5
        if: failure()
        with:
          name: test-output
          path: test-output

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: node:24-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The libraries that are bundled into the program are devDependencies, so the audit must not omit those.
      - run: npm audit
