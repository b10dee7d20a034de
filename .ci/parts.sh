# shellcheck shell=bash
# Runs the parts of .ci/run and .ci/full, and prints their summary.
# A part is a shell function named part_NAME. Its log and its test reports are kept in $results/NAME/.

# shellcheck source=.ci/install.sh
source .ci/install.sh

results=$PWD/test-output/ci-$(basename "$0")

# Runs a vitest command, and keeps its report for the summary.
with_report() {
  "$@" --reporter=minimal --reporter=json --outputFile.json="$(mktemp "$part_folder/report-XXXXXX")"
}

# Usage: suite NAME [VITEST OPTION...]
suite() {
  with_report npm run suite "$1" -- "${@:2}"
}

# Runs a part in a subshell, which ends at the first command that fails. Sets $part_status.
# Do not call this in a condition or before `||`, where bash ignores `set -e`.
run_part() {
  local name=$1 start=$SECONDS part_folder=$results/$1
  mkdir -p "$part_folder"
  echo "== $name"
  (
    set -e
    "part_${name//-/_}"
  ) 2>&1 < /dev/null | tee "$part_folder/log"
  part_status=${PIPESTATUS[0]}
  echo "$name $part_status $((SECONDS - start))" >> "$results/parts"
}

part_dependencies() {
  node --version
  npm ci
}

# Installs Node and the dependencies, and runs the named parts one after the other, also after one has failed.
run_parts() {
  local name
  rm -rf "$results"
  use_image_node || return 1
  run_part dependencies
  if [ "$part_status" = 0 ]; then
    for name in "$@"; do run_part "$name"; done
  fi
  node .ci/summary.js "$results"
}
