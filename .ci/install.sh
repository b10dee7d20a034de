# shellcheck shell=bash
# Functions that install the programs which tests need, unless the machine has them already.
# Debian packages go into the system. Everything else goes into a cache folder, and onto the PATH of the calling shell.

tools=${XDG_CACHE_HOME:-$HOME/.cache}/jangada-ci
export PATH="$PATH:/usr/sbin"

# Usage: from_debian PROGRAM[=PACKAGE]...
# PROGRAM may also be the absolute path of a file that the package contains.
from_debian() {
  local pair missing=() as_root=()
  for pair in "$@"; do
    command -v "${pair%=*}" > /dev/null || [ -f "${pair%=*}" ] || missing+=("${pair#*=}")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  if ! command -v apt-get > /dev/null; then
    echo "This system has no apt-get. Install the equivalents of these Debian packages: ${missing[*]}" >&2
    return 1
  fi
  [ "$(id -u)" = 0 ] || as_root=(sudo)
  "${as_root[@]}" apt-get update -qq
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# Usage: conda_environment NAME PACKAGE...
# Installs packages from conda-forge into $tools/NAME. A marker file tells a complete installation from an interrupted one.
conda_environment() {
  local folder=$tools/$1
  shift
  [ "$(cat "$folder/.installed" 2> /dev/null)" != "$*" ] || return 0
  if ! command -v micromamba > /dev/null; then
    echo "Install micromamba, which is needed to get these packages from conda-forge: $*" >&2
    return 1
  fi
  rm -rf "$folder"
  micromamba create -q -y -p "$folder" -c conda-forge "$@" && echo "$*" > "$folder/.installed"
}

# Usage: from_conda PROGRAM[=PACKAGE]...
# For programs that Debian lacks, or has only in too old a version.
from_conda() {
  local pair
  for pair in "$@"; do
    command -v "${pair%=*}" > /dev/null && continue
    conda_environment "${pair%=*}" "${pair#*=}"
    export PATH="$PATH:$tools/${pair%=*}/bin"
  done
}

image_node_major() {
  sed -n 's/^ARG BASE_IMAGE=node:\([0-9]*\).*/\1/p' Dockerfile
}

# Switches to the Dockerfile's major version of Node.
use_image_node() {
  [[ $(node --version 2> /dev/null) == "v$(image_node_major)".* ]] || use_conda_node
}

# Switches to conda-forge's build of that version. A .deb can bundle it, because it always comes with its licences.
use_conda_node() {
  conda_environment node "nodejs=$(image_node_major)" && export PATH="$tools/node/bin:$PATH"
}

# Installs the oldest Node that package.json allows and conda-forge has, into $tools/oldest-node.
install_oldest_node() {
  local version
  version=$(
    micromamba search --json -c conda-forge "nodejs$(node -p 'require("./package.json").engines.node')" |
      node -p 'JSON.parse(fs.readFileSync(0)).result.pkgs.map(({ version }) => version).join("\n")' | sort -V | sed -n 1p
  )
  conda_environment oldest-node "nodejs=$version"
}

# Switches to conda-forge's Python, unless the machine has the version of .python-version, with venv.
install_python() {
  local version
  version=$(cat .python-version)
  [[ $(python3 -c 'import ensurepip, sys; print(sys.version)' 2> /dev/null) != "$version".* ]] || return 0
  conda_environment python "python=$version" && export PATH="$tools/python/bin:$PATH"
}

# Installs mosquitto, its clients, and the Paho client for Python. Debian's Paho is too old.
install_mqtt_programs() {
  from_debian mosquitto mosquitto_pub=mosquitto-clients
  if ! "$tools/paho/bin/python3" -c 'import paho.mqtt' 2> /dev/null; then
    install_python
    python3 -m venv --clear "$tools/paho"
    "$tools/paho/bin/pip" install -q paho-mqtt==2.2.1
  fi
  export PATH="$tools/paho/bin:$PATH"
}

# Installs the programs without which some integration tests are skipped.
install_integration_programs() {
  from_debian curl openssl socat zsh fish cc=gcc /usr/include/stdio.h=libc6-dev pgrep=procps
  install_mqtt_programs
}

install_nginx() {
  from_debian nginx /usr/lib/nginx/modules/ngx_stream_module.so=libnginx-mod-stream
}

install_browser_programs() {
  install_mqtt_programs
  install_nginx
  from_debian curl openssl certutil=libnss3-tools chromium chromium-headless-shell chromedriver=chromium-driver
}

# Installs a minimal Debian system into $tools/debian, for containers. It needs root.
install_debian_tree() {
  [ ! -d "$tools/debian" ] || return 0
  from_debian debootstrap
  rm -rf "$tools/debian.new"
  mkdir -p "$tools"
  debootstrap --variant=minbase bookworm "$tools/debian.new" > /dev/null
  mv "$tools/debian.new" "$tools/debian"
}
