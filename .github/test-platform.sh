#!/bin/sh
# Tests the prebuilt packages for this machine, and runs the tests that work on every platform.
# It installs tools, so it is meant for a disposable runner or container.
set -eu
usage="usage: test-platform.sh TRIPLE PACKAGE_DIR"
target=${1:?$usage}
packages=${2:?$usage}

case $target in
*-musl)
    apk add --no-cache bash build-base clang cmake coreutils git nodejs npm pkgconf procps \
        python3 tar tzdata util-linux-misc
    git config --global --add safe.directory "$PWD"
    # rustc builds shared libraries for musl only with this flag.
    export CARGO_BUILD_RUSTFLAGS=-Ctarget-feature=-crt-static
    ;;
*-darwin)
    # The default of 256 open files is too low for the tests.
    # shellcheck disable=SC3045
    ulimit -n 10240
    ;;
esac

tools=$(mktemp -d)
python3 -m venv "$tools"
"$tools/bin/pip" install --quiet uv==0.13.8
UV_PYTHON_BIN_DIR=$tools/python "$tools/bin/uv" python install 3.14t
export PATH="$PATH:$tools/python"

cargo x packages --no-build --target "$target" --out "$packages"
cargo test --locked --no-fail-fast \
    -p pinfold -p pinfold-c -p pinfold-client -p pinfold-glue -p pinfold-proto -p pinfold-recipes \
    -p pinfold-replication -p pinfold-server -p pinfold-state -p pinfold-storage -p pinfold-system
cargo x build python --test
cargo x build node --test
cargo x build capi --test
