# Installs the programs that the tests of .ci/run need.

PATH=$work/kubectl/bin:$PATH

# A test whose tool is missing is skipped, and a green run would then claim more than it has checked.
require_tools() {
  local missing
  $allows_missing_tools && return
  # Tests fail instead of being skipped if there is no pseudo-terminal, or if npm cannot install a package.
  export REQUIRE_TERMINAL=1 REQUIRE_PACKAGES=1
  ! lacks_kubectl || command -v micromamba >/dev/null ||
    refuse 'Some tests need a recent kubectl. Install it, or micromamba to install it with.' \
      'To skip those tests instead, pass --allow-missing-tools.'
  if ! $installs_tools; then
    missing=$(missing_tools)
    [ -z "$missing" ] || refuse "Some tests need these Debian packages: $missing." \
      'Pass --install-tools to install them with sudo, or --allow-missing-tools to skip those tests.'
  elif [ "$(id -u)" -ne 0 ]; then
    # The installation runs in the background, where a password prompt would go unnoticed.
    sudo true || refuse '--install-tools needs sudo. Run the script as root instead.'
  fi
}

provide_tools() {
  if $installs_tools; then check 'install tools' install_tools; fi
  if lacks_kubectl && command -v micromamba >/dev/null; then check 'install kubectl' install_kubectl; fi
}

# A long test builds the Kubernetes overlays. Old versions, such as Debian 12's, cannot, and report no Kustomize version.
lacks_kubectl() {
  $is_full && ! kubectl version --client --kubeconfig=/dev/null 2>/dev/null | grep Kustomize >/dev/null
}

# Prints the Debian packages of the tools that this run's tests need, and that are missing.
missing_tools() {
  local missing=() PATH=$PATH:/usr/sbin
  command -v curl >/dev/null || missing+=(curl)
  command -v openssl >/dev/null || missing+=(openssl)
  /usr/bin/python3 -c 'import requests' 2>/dev/null || missing+=(python3-requests)
  /usr/bin/python3 -c 'import gevent' 2>/dev/null || missing+=(python3-gevent)
  command -v gunicorn >/dev/null || missing+=(gunicorn)
  command -v nginx >/dev/null || missing+=(nginx-light)
  command -v haproxy >/dev/null || missing+=(haproxy)
  command -v ps >/dev/null || missing+=(procps)
  command -v script >/dev/null || missing+=(bsdutils)
  command -v nc >/dev/null || missing+=(netcat-openbsd)
  command -v memcached >/dev/null || missing+=(memcached)
  command -v ip >/dev/null || missing+=(iproute2)
  command -v mkfs.xfs >/dev/null || missing+=(xfsprogs)
  command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
  command -v faketime >/dev/null || missing+=(faketime)
  command -v jq >/dev/null || missing+=(jq)
  command -v zsh >/dev/null || missing+=(zsh)
  command -v fish >/dev/null || missing+=(fish)
  command -v mandoc >/dev/null || missing+=(mandoc)
  command -v groff >/dev/null || missing+=(groff-base)
  command -v promtool >/dev/null || missing+=(prometheus)
  command -v chromium >/dev/null || missing+=(chromium)
  # Only long tests use these.
  if $is_full; then
    command -v memccapable >/dev/null || missing+=(libmemcached-tools libsasl2-modules)
    php --ri memcached &>/dev/null || missing+=(php-cli php-memcached)
    /usr/bin/python3 -c 'import pylibmc' 2>/dev/null || missing+=(python3-pylibmc)
    /usr/bin/python3 -c 'import django, pymemcache' 2>/dev/null || missing+=(python3-django python3-pymemcache)
    /usr/bin/python3 -c 'import tooz' 2>/dev/null || missing+=(python3-tooz)
    command -v setcap >/dev/null || missing+=(libcap2-bin)
    command -v go >/dev/null || missing+=(golang-go)
    [ -d /usr/share/php/Symfony/Component/Lock ] || missing+=(php-symfony-cache php-symfony-lock)
    command -v zabbix_agent2 >/dev/null || missing+=(zabbix-agent2)
    command -v systemd-analyze >/dev/null || missing+=(systemd)
    command -v strace >/dev/null || missing+=(strace)
    command -v nutcracker >/dev/null || missing+=(nutcracker)
    command -v redis-server >/dev/null || missing+=(redis-server)
    command -v wine >/dev/null || missing+=(wine wine64)
    [ -x /usr/lib/nagios/plugins/check_memcached ] || missing+=(monitoring-plugins-contrib)
  fi
  echo "${missing[*]-}"
}

# Fails if a tool is still missing afterwards, because its tests would be skipped.
install_tools() {
  local missing sudo=
  missing=$(missing_tools)
  [ -n "$missing" ] || return 0
  [ "$(id -u)" -eq 0 ] || sudo=sudo
  $sudo apt-get update -qq
  $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >/dev/null
  # The service of a newly installed memcached would occupy raftkv's default port.
  [[ " $missing " == *' memcached '* && -d /run/systemd/system ]] && $sudo systemctl disable --now memcached
  missing=$(missing_tools)
  [ -z "$missing" ] || { echo "could not install: $missing" | tee -a "$work/failures" && false; }
}

# Installs these versions of Node.js into $work. It uses the platform-specific packages, because the
# `node` package downloads its binary in an install script, which npm doesn't run by default.
install_nodes() {
  local platform version packages=()
  platform=$(node -p 'process.platform + "-" + process.arch')
  for version in "$@"; do packages+=("node-$version@npm:node-$platform@$version"); done
  npm install --prefix "$work" --no-save --no-bin-links --no-audit --no-fund "${packages[@]}"
}

install_kubectl() {
  micromamba create -qy -p "$work/kubectl" --override-channels -c conda-forge kubernetes-client=1.34.3
}

# on_node VERSION STEP...: vitest's workers and the nodes of a cluster are started with the binary that runs vitest.
on_node() {
  local PATH=$work/node_modules/node-$1/bin:$PATH
  if [[ $(node -v) == "v$1" ]]; then "${@:2}"; else fail "$3" "Node.js $1 is not installed"; fi
}
