"""Runs the examples in examples/php against an embedded store, which the first of them starts."""

import os
import socket

import harness
import pytest
from harness import BUILD, ROOT

FOLDER = ROOT / "examples/php"
EXAMPLES = [file for part in ("", "config-manager", "monitoring") for file in sorted((FOLDER / part).glob("*.php"))]


@pytest.fixture(scope="module")
def php(shared_world):
    store = shared_world.dir / "store"
    statsd = shared_world.enter_context(socket.socket(type=socket.SOCK_DGRAM))
    statsd.bind(("127.0.0.1", 0))
    env = harness.environment(CFGSTORE_DATA_DIR=store, PATH=f"{os.environ['PATH']}:{BUILD}")
    env["DD_DOGSTATSD_URL"] = f"udp://127.0.0.1:{statsd.getsockname()[1]}"
    settings = f"extension={BUILD}/cfgstore.so", f"cfgstore.cfgstored={BUILD}/cfgstored", f"cfgstore.data_dir={store}"
    return lambda *files: harness.run("php", *(f"-d{setting}" for setting in settings), *files, env=env, cwd=ROOT)


@pytest.mark.parametrize("file", EXAMPLES, ids=lambda file: file.stem)
def test_example(php, file):
    php(file)


def test_every_public_method_has_an_example(php):
    php("tests/guides/examples/check-examples.php", *FOLDER.glob("*.php"))
