#!/usr/bin/env bash
# Runs the module's tests. $CFGSTORE_PYTHON_MODULE is the built module and $CFGSTORED the built server; if unset, they
# are built in the dev profile. $PYTHON is the interpreter. The last line is "N passed, N failed".
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}/debug
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT

module=${CFGSTORE_PYTHON_MODULE:-}
if [ -z "$module" ]; then
    (cd "$root" && cargo build -p cfgstore-python)
    module=$target/libcfgstore_python.so
fi
server=${CFGSTORED:-}
if [ -z "$server" ]; then
    (cd "$root" && cargo build -p cfgstore-server --bin cfgstored)
    server=$target/cfgstored
fi

mkdir "$directory/module"
cp "$module" "$directory/module/cfgstore.abi3.so"
export PYTHONPATH=$directory/module PYTHONDONTWRITEBYTECODE=1
CFGSTORE_CFGSTORED=$(realpath "$server")
export CFGSTORE_CFGSTORED
# No test may use the store of this host.
export CFGSTORE_DATA_DIR=$directory/default
cd "$here/tests"
runner='
import sys, unittest
sys.path.append("../../../scripts")
from needs_root import select_cases
tests = unittest.defaultTestLoader.discover(".")
tests = select_cases("bindings/python/run-tests.sh", tests, tests)
result = unittest.TextTestRunner(verbosity=2, stream=sys.stdout).run(tests)
failed = len(result.failures) + len(result.errors) + len(result.unexpectedSuccesses) + len(result.skipped)
print(f"{max(result.testsRun - failed, 0)} passed, {failed} failed")
sys.exit(failed > 0 or result.testsRun == 0)'
timeout 300 "${PYTHON:-python3}" -X faulthandler -c "$runner"
