#!/bin/sh
# Usage: docker/recover.sh SURVIVOR [OPTION OF DOCKER COMPOSE...]
# Rebuilds the Compose cluster from its one surviving node, after the other two have lost their data.
# If it is interrupted, run it again. docker/README.md has the details.
set -eu

case ${1:-} in
  node1) others="node2 node3" ;;
  node2) others="node1 node3" ;;
  node3) others="node1 node2" ;;
  *) echo "Usage: $0 node1|node2|node3 -f docker-compose.cluster.yml" >&2; exit 2 ;;
esac
survivor=$1
shift
# This file exists from the moment that the survivor's data is saved until all nodes have it.
backup=recovering.backup

refuse() {
  echo "$1" >&2
  exit 1
}

for node in $others; do
  if docker compose "$@" exec -T "$node" jangada cluster status > /dev/null 2>&1 < /dev/null; then
    refuse "Nothing was changed: $node has a leader, so the cluster needs no recovery."
  fi
done
# Stopping the balancer also keeps clients from writing to the survivor after its backup.
docker compose "$@" stop balancer node1 node2 node3

if [ ! -e "$backup" ]; then
  for node in $others; do
    if docker compose "$@" run --rm --no-deps -T "$node" recover --dry-run 2> /dev/null < /dev/null; then
      refuse "No data was changed: $node still has its data. Start the cluster again with docker compose up."
    fi
  done
  # After an interruption, the survivor may already be the only member.
  report=$(docker compose "$@" run --rm --no-deps -T "$survivor" recover --yes 2>&1 < /dev/null) ||
    case $report in *"needs no recovery"*) ;; *) refuse "$report" ;; esac
  echo "$report" | grep -E '^(topics|may be missing):' || true
  docker compose "$@" up --wait "$survivor"
  (umask 077 && docker compose "$@" exec -T "$survivor" jangada backup - > "$backup.part" < /dev/null)
  docker compose "$@" stop "$survivor"
  sync
  mv "$backup.part" "$backup"
fi

docker compose "$@" run --rm --no-deps -T "$survivor" backup verify - < "$backup"
for node in $others $survivor; do
  docker compose "$@" run --rm --no-deps -T --entrypoint sh "$node" \
    -c 'find /data -mindepth 1 -delete && jangada restore - > /dev/null' < "$backup"
done
# The file is renamed before clients can write, so that a later run never restores it again.
kept=recovered-$(date -u +%Y-%m-%dT%H-%M-%SZ).backup
mv "$backup" "$kept"
docker compose "$@" up --wait
echo "The cluster is running again. $kept is a backup of its data: keep it secret, or delete it."
