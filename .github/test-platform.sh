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
        python3 tar tzdata util-linux-misc xz
    git config --global --add safe.directory "$PWD"
    ;;
esac

tools=$(mktemp -d)
python3 -m venv "$tools"
"$tools/bin/pip" install --quiet uv==0.13.8
UV_PYTHON_BIN_DIR=$tools/python "$tools/bin/uv" python install 3.14t
export PATH="$PATH:$tools/python"

cargo x packages --no-build --target "$target" --out "$packages"
cargo x test rust python node c cpp rust-extended python-extended node-extended c-extended
