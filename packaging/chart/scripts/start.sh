# Starts a member. Process 1 ignores a signal for which it has no handler.
trap 'exit 0' TERM
# The settings that differ between pods go into a file, so that `doctor` and `serve --check` see them too.
settings=/tmp/jangada.yaml
echo '{}' > "$settings" || exit 1
[ -e /run/pods/maintenance ] && echo "maintenance is true: the node starts when it is false"
while [ -e /run/pods/maintenance ]; do sleep 1; done

ordinal=${POD_NAME##*-}
first_id=$((ordinal + 1))
join_as=$(cat "/run/pods/pod-$ordinal" 2> /dev/null)
stored_id=$(sed -n 's/.*"nodeId":"\([0-9]*\)".*/\1/p' /data/node.json 2> /dev/null)
# Without this list, a pod with an empty volume would start a cluster of its own.
founders=$(cat /run/pods/founders) || [ -n "$stored_id" ] || exit 1
# A single member has nobody to replace it, and refuses the setting.
[ -n "$founders$join_as" ] || AUTO_REPLACE=false
id=${join_as:-$first_id}
if [ "${stored_id:-0}" -gt "$id" ] && [ $(((stored_id - id) % 1000)) = 0 ]; then
  # The member has replaced itself. With auto-replace it keeps its first id in its settings.
  [ "$AUTO_REPLACE" = true ] || id=$stored_id
elif [ -z "$join_as" ]; then
  # The id stays with the volume, so that the pod still starts after its line in joinAs was dropped.
  id=${stored_id:-$id}
fi

{
  echo "node-id: '$id'"
  echo "peer-port: '7000'"
  echo "peer-advertise: '$POD_NAME.$NODES_SERVICE:7000'"
  case $POD_IPS in
    *:*) printf "%s: '::'\n" host peer-host ;;
    *) echo "peer-host: '0.0.0.0'" ;;
  esac
  if [ -n "$join_as" ] || [ "$id" != "$first_id" ]; then
    echo "join: '$JOIN_URL'"
  elif [ -n "$founders" ]; then
    echo "initial-cluster: '$founders'"
  fi
  [ "$AUTO_REPLACE" != true ] || echo "auto-replace: 'true'"
  [ -z "$MAX_CLUSTER_VERSION" ] || echo "max-cluster-version: '$MAX_CLUSTER_VERSION'"
} > "$settings"

# Tell add-users.mjs about the first start after a restore.
if [ -e /data/groups/0/restored ] && ! grep -qs '"hasRun":true' /data/node.json; then touch /tmp/jangada-restored; fi

# Flags also apply if extraEnv names another settings file, and they override the image's JANGADA_HOST.
# shellcheck disable=SC2046
exec node /app/dist/jangada.js serve $(sed "s/^\([a-z-]*\): '\(.*\)'/--\1=\2/" "$settings")
