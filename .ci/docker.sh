# shellcheck shell=bash
# Runs tests that need Docker and Compose. They use the machine's engine if it can pull images.
# Otherwise they get a temporary engine, and images that are built from Debian's packages. That needs root.

# shellcheck source=.ci/install.sh
source .ci/install.sh

# Makes Docker available to the npm commands of the calling part.
use_docker() {
  local image
  image=${BASE_IMAGE:-$(sed -n 's/^ARG BASE_IMAGE=//p' Dockerfile)}
  if docker compose version &> /dev/null && { docker image inspect "$image" || docker pull "$image"; } &> /dev/null; then
    return 0
  fi
  echo "No Docker engine with Compose can pull $image, so the tests get a temporary engine."
  install_docker
  install_image_tree
  start_temporary_engine
  import_images
  # The containers publish their ports in the engine's network namespace, so the tests must run there too.
  # shellcheck disable=SC2317,SC2329
  npm() { nsenter --target "$engine_pid" --net npm "$@"; }
}

# Unpacks Debian's engine into $tools/docker. Installing the packages would start a service on the machine.
install_docker() {
  local folder=$tools/docker package
  from_debian ip=iproute2 prometheus /usr/share/doc/libdevmapper1.02.1=libdevmapper1.02.1
  conda_environment docker-compose docker-compose
  [ ! -e "$folder/.installed" ] || return 0
  rm -rf "$folder"
  mkdir -p "$folder/config/cli-plugins"
  ln -s "$tools/docker-compose/bin/docker-compose" "$folder/config/cli-plugins/"
  apt-get update -qq
  (cd "$folder" && apt-get download -qq -o APT::Sandbox::User=root docker.io containerd runc)
  for package in "$folder"/*.deb; do dpkg -x "$package" "$folder" && rm "$package"; done
  touch "$folder/.installed"
}

# Builds $tools/image, the files of one image that replaces those of Node, HAProxy and Prometheus.
# Its npm cache has the dependencies, because the temporary engine has no network.
install_image_tree() {
  local tree=$tools/image project
  install_debian_tree
  conda_environment node "nodejs=$(image_node_major)"
  if [ ! -d "$tree" ]; then
    rm -rf "$tree.new"
    cp -a "$tools/debian" "$tree.new"
    chroot "$tree.new" sh -c 'apt-get update -qq && apt-get install -y -qq --no-install-recommends haproxy && apt-get clean'
    cp -a "$tools/node" "$tree.new/opt/node"
    cp "$(command -v prometheus)" "$tree.new/usr/bin/"
    install -d -m 777 "$tree.new/prometheus"
    mv "$tree.new" "$tree"
  fi
  if cmp -s package-lock.json "$tree/root/package-lock.json"; then return 0; fi
  project=$(mktemp -d)
  cp -R package.json package-lock.json .npmrc stubs "$project"
  npm ci --ignore-scripts --prefix "$project" --cache "$tree/root/.npm"
  rm -rf "$project"
  cp package-lock.json "$tree/root/"
}

# Starts an engine in a new network namespace, so that the machine's interfaces and firewall stay as they are.
# The engine and its data are removed when the calling shell exits.
start_temporary_engine() {
  engine_folder=$(mktemp -d)
  export PATH="$tools/docker/usr/bin:$tools/docker/usr/sbin:$PATH"
  export DOCKER_CONFIG=$tools/docker/config DOCKER_HOST=unix://$engine_folder/socket
  unset DOCKER_CONTEXT
  echo "{\"deprecated-key-path\": \"$engine_folder/key.json\"}" > "$engine_folder/daemon.json"
  # The engine's mounts disappear with its mount namespace.
  unshare --net --mount sh -c 'ip link set lo up && exec dockerd "$@"' dockerd --iptables=false --host "$DOCKER_HOST" \
    --config-file "$engine_folder/daemon.json" --pidfile "$engine_folder/pid" \
    --data-root "$engine_folder/data" --exec-root "$engine_folder/run" &> "$engine_folder/log" &
  engine_pid=$!
  trap 'kill "$engine_pid"; wait "$engine_pid"; rm -rf "$engine_folder"' EXIT
  until docker version &> /dev/null; do
    kill -0 "$engine_pid" 2> /dev/null || { cat "$engine_folder/log" >&2; return 1; }
    sleep 0.5
  done
  NOFILE=$(ulimit -Hn)
  export NOFILE=$((NOFILE < 65536 ? NOFILE : 65536))
}

import_images() {
  export BASE_IMAGE=jangada-ci-base LB_IMAGE=jangada-ci-base PROMETHEUS_IMAGE=jangada-ci-prometheus
  # Debian has no Grafana.
  export GRAFANA_IMAGE=jangada-ci-base WITHOUT_GRAFANA=1
  # conda's Node looks for OpenSSL's settings in the folder where it was installed.
  tar -C "$tools/image" -c . | docker import --change 'CMD ["sh"]' \
    --change 'ENV PATH=/opt/node/bin:/usr/sbin:/usr/bin OPENSSL_CONF=/opt/node/ssl/openssl.cnf npm_config_offline=true' - "$BASE_IMAGE"
  docker commit --change 'CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]' \
    "$(docker create "$BASE_IMAGE")" "$PROMETHEUS_IMAGE"
}
