# shellcheck shell=bash
# Finds or installs the programs that the other scripts need. Source it from the root of the repository.

fail() {
  echo "$0: $*" >&2
  exit 1
}

has() { command -v "$1" >/dev/null; }

# version_at_least FOUND MINIMUM
version_at_least() { printf '%s\n' "$2" "$1" | sort -C -V; }

require_rust() {
  local minimum found
  minimum=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  has cargo || PATH=$PATH:${CARGO_HOME:-$HOME/.cargo}/bin
  has cargo || fail "Rust $minimum or later is required; install it from https://rustup.rs"
  found=$(rustc --version | cut -d ' ' -f 2)
  version_at_least "$found" "$minimum" || fail "Rust $minimum or later is required, found $found; run: rustup update"
}

# install_packages DEBIAN_PACKAGE...: installs them when run as root. Otherwise prints the command and exits.
install_packages() {
  has apt-get || fail "install your system's equivalents of these Debian packages: $*"
  [ "$EUID" = 0 ] || fail "packages are missing; run: sudo apt-get install $*"
  echo "$0: installing $*" >&2
  apt-get -qq update >&2
  DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends "$@" >/dev/null </dev/null
}

# require COMMAND[:DEBIAN_PACKAGE]...: installs or names the packages of all missing commands.
require() {
  local entry missing=()
  for entry; do
    has "${entry%:*}" || missing+=("${entry#*:}")
  done
  [ ${#missing[@]} = 0 ] || install_packages "${missing[@]}"
}

# The broker compiles zstd, lz4, mimalloc and AWS-LC from C.
require_build_tools() {
  require_rust
  require cc:build-essential
}

# The tests also compile librdkafka.
require_test_tools() {
  [ "$(uname)" = Linux ] || fail "the tests need Linux"
  require_rust
  require cc:build-essential c++:g++ make python3 ps:procps
}

# install_prebuilt PREFIX PACKAGE: installs a conda-forge package. Returns non-zero if the caller must build it instead.
install_prebuilt() {
  has micromamba && micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "$2" >&2
}

# install_python_packages VENV PIP_ARGUMENT...
install_python_packages() {
  python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
  [ -x "$1/bin/pip" ] || python3 -m venv "$1"
  "$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"
}

# What the gssapi feature needs to build, and a KDC and librdkafka's plugin to test it.
require_kerberos() {
  PATH=$PATH:/usr/sbin
  require krb5-config:libkrb5-dev krb5kdc:krb5-kdc kadmin.local:krb5-admin-server kinit:krb5-user
  [[ $(ldconfig -p) =~ libclang(-[0-9]+)?\.so ]] || install_packages libclang-dev
  [ -n "$(find /usr/lib* -maxdepth 3 -name 'libgssapiv2.so*')" ] || install_packages libsasl2-modules-gssapi-mit
}
