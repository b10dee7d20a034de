# shellcheck shell=bash
# Runs the parts of .ci/run, .ci/full and .ci/release, and prints their summary.
# A part is a shell function named part_NAME. Its log and its test reports are kept in $results/NAME/.

# shellcheck source=.ci/install.sh
source .ci/install.sh

results=$PWD/test-output/ci-$(basename "$0")

# Matches the titles of the browser tests that .ci/release runs. .ci/full runs all the others.
# shellcheck disable=SC2034
other_browsers='[Ff]irefox|[Ww]eb[Kk]it'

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
  node .ci/summary.ts "$results" ".ci/$(basename "$0")"
}

# Runs the named parts, or else those in $all_parts, with a new seed unless TEST_SEED gives one.
# shellcheck disable=SC2154
run_chosen_parts() {
  local name
  for name in "$@"; do
    if [[ " ${all_parts[*]} " != *" $name "* ]]; then
      printf 'Usage: [TEST_SEED=N] .ci/%s [PART...]\nParts: %s\n' "$(basename "$0")" "${all_parts[*]}" >&2
      exit 2
    fi
  done
  [ $# -gt 0 ] || set -- "${all_parts[@]}"
  export TEST_SEED=${TEST_SEED:-$((RANDOM * 32768 + RANDOM + 1))}
  echo "To replay: TEST_SEED=$TEST_SEED .ci/$(basename "$0") $*"
  run_parts "$@"
}
