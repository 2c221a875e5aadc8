"""Runs short programs in PHP and Python against one host, each with a client `config` of a new prefix."""

import subprocess
import sys
import textwrap

from harness import PATIENCE_SECS, run
from harness.hosts import is_readable

# `ctl` is the operator, who runs beside the program.
PHP = """
$config = new Cfgstore\\Client(prefix: PREFIX);
function ctl($verb, $name, ...$more) {
    $words = [getenv('CFGCTL'), '--timeout=60', $verb, PREFIX . $name, ...$more];
    exec(implode(' ', array_map('escapeshellarg', $words)) . ' 2>&1', $output, $status);
    return $status;
}
function say(...$values) { echo implode(' ', array_map('json_encode', $values)), "\\n"; }
"""
PYTHON = """
import json, os, subprocess, cfgstore
config = cfgstore.open(ADDRESS, prefix=PREFIX, call_timeout=60)
def ctl(verb, name, *more):
    command = [os.environ["CFGCTL"], "--timeout=60", verb, PREFIX + name, *more]
    return subprocess.run(command, capture_output=True).returncode
def say(*values): print(*(json.dumps(value, separators=",:") for value in values), flush=True)
"""


class Programs:
    def __init__(self, world, host):
        self.world, self.host, self.prefix = world, host, f"/{world.dir.name}/"
        self.env = host.env(CFGCTL=str(host.build / "cfgctl"))

    def ctl(self, verb, name, *more):
        return self.host.ctl(verb, self.prefix + name, *more)

    def php(self, code, *settings):
        return self.host.php_command(f"const PREFIX = '{self.prefix}';{PHP}{code}", "display_errors=1", *settings)

    def python(self, code, address=None):
        names = f"ADDRESS, PREFIX = {address or self.host.socket!r}, {self.prefix!r}"
        return [sys.executable, "-S", "-Werror", "-c", names + PYTHON + textwrap.dedent(code)]

    def run(self, command):
        return run(*command, env=self.env)

    def start(self, command):
        return Running(self.world.spawn(*command, env=self.env, stdout=subprocess.PIPE, bufsize=0))


class Running:
    def __init__(self, process):
        self.process = process

    def line(self):
        assert is_readable(self.process.stdout), f"the program says nothing: {self.process.log()}"
        return self.process.stdout.readline().decode().rstrip("\n")

    def end(self):
        """Waits for a clean exit without a log, and returns the remaining lines."""
        output, _ = self.process.communicate(timeout=PATIENCE_SECS)
        assert (self.process.returncode, self.process.log()) == (0, "")
        return output.decode().splitlines()
