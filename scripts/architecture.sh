# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.
# Prepares the tools for the architecture in ARCH. Source it after prerequisites.sh. Sets:
#   arch, debian_arch  its names, such as aarch64 and arm64
#   cross_target       Rust's name for it, and empty for this machine's architecture. So are the next two.
#   tool_prefix        what precedes the names of gcc and binutils
#   emulator           an array with the command that runs its programs

case ${ARCH:-$(uname -m)} in
x86_64 | amd64) arch=x86_64 debian_arch=amd64 ;;
aarch64 | arm64) arch=aarch64 debian_arch=arm64 ;;
*) fail "the architecture ${ARCH:-$(uname -m)} is not supported; set ARCH to x86_64 or aarch64" ;;
esac
cross_target='' tool_prefix='' emulator=()
if [ "$arch" != "$(uname -m)" ]; then
  cross_target=$arch-unknown-linux-gnu tool_prefix=$arch-linux-gnu-
  emulator=("qemu-$arch" -L "/usr/$arch-linux-gnu")
  require_rust
  require "${tool_prefix}g++:g++-${arch/_/-}-linux-gnu" "qemu-$arch:qemu-user"
  [ -d "$(rustc --print target-libdir --target "$cross_target")" ] || rustup target add "$cross_target"
  export "CARGO_TARGET_${arch^^}_UNKNOWN_LINUX_GNU_LINKER=${tool_prefix}gcc"
  export "CARGO_TARGET_${arch^^}_UNKNOWN_LINUX_GNU_RUNNER=${emulator[*]}"
fi

profile=${BUILD_PROFILE:-lto}

# Builds what is shipped: build_release CARGO_OPTION...
build_release() {
  require_build_tools
  cargo build --locked --profile "$profile" "$@" ${cross_target:+--target "$cross_target"}
}

# Sets `goatq`, if it is empty, to a release build. Sets `perf` to the goatq-perf beside it, or else to a release build.
require_binaries() {
  local release=${CARGO_TARGET_DIR:-target}/$cross_target/$profile
  if [ -z "$goatq" ]; then
    build_release --package goatq-broker --package goatq-perf --bin goatq --bin goatq-perf
    goatq=$release/goatq
  fi
  perf=$(dirname "$goatq")/goatq-perf
  if [ ! -x "$perf" ]; then
    echo "$perf is missing, so a release build of it is made" >&2
    build_release --package goatq-perf
    perf=$release/goatq-perf
  fi
}
