# Process 1 ignores a signal for which it has no handler.
trap 'exit 0' TERM
[ -e /run/pods/maintenance ] && echo "maintenance is true: the node starts when it is false"
while [ -e /run/pods/maintenance ]; do sleep 1; done

ordinal=${POD_NAME##*-}
first_id=$((ordinal + 1))
# The id stays with the volume, so that the pod still starts after its line in joinAs was dropped.
id=$(sed -n 's/.*"nodeId":"\([0-9]*\)".*/\1/p' /data/node.json 2> /dev/null)
set -- --peer-port 7000 --peer-advertise "$POD_NAME.$NODES_SERVICE:7000"
if [ -e "/run/pods/pod-$ordinal" ]; then
  set -- "$@" --node-id "$(cat "/run/pods/pod-$ordinal")" --join "$JOIN_URL"
elif [ "${id:-$first_id}" != "$first_id" ]; then
  set -- "$@" --node-id "$id" --join "$JOIN_URL"
else
  set -- "$@" --node-id "$first_id" ${FOUNDERS:+--initial-cluster "$FOUNDERS"}
fi
exec node /app/dist/jangada.js serve "$@"
