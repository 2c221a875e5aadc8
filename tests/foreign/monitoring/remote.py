"""Calls datadog.py and models.py in another Python, because their packages conflict with those of other tests."""

import pickle
import pkgutil
import subprocess
import sys
import traceback

from foreign.monitoring.servers import TOOLS, WITH_BYTECODE
from harness import ROOT, environment


class Remote:
    """Stands for a module of the other process, or for a name in it. It can be called, or be an argument of a call."""

    def __init__(self, process, name):
        self.process, self.name = process, name

    def __getattr__(self, attribute):
        return Remote(self.process, f"{self.name}.{attribute}")

    def __reduce__(self):
        return pkgutil.resolve_name, (self.name,)

    def __call__(self, *arguments, **options):
        send(self.process.stdin, (self, arguments, options))
        result, error = pickle.load(self.process.stdout)
        assert not error, error
        return result


def send(pipe, message):
    pipe.write(pickle.dumps(message))
    pipe.flush()


def start(world, module):
    env = environment(PYTHONPATH=str(ROOT / "tests"), **WITH_BYTECODE)
    command = TOOLS / "python/bin/python", "-m", __name__
    process = world.spawn(*command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return Remote(process, f"{__package__}.{module}")


if __name__ == "__main__":
    results, sys.stdout = sys.stdout.buffer, sys.stderr
    while True:
        function, arguments, options = pickle.load(sys.stdin.buffer)
        try:
            send(results, (function(*arguments, **options), None))
        except (AssertionError, OSError):
            send(results, (None, traceback.format_exc()))
