"""A PHP job that makes no call except those that the test tells it to make."""

import json
import re
import subprocess

from .hosts import is_readable

LOOP = r'$c = new Cfgstore\Client(); while ($code = fgets(STDIN)) echo json_encode(eval("return $code;")), "\n";'


class Job:
    """`wrapper` precedes PHP's command. Calling the job evaluates an expression, in which `$c` is a client."""

    def __init__(self, world, host, *settings, wrapper=()):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = world.spawn(*wrapper, *host.php_command(LOOP, *settings), env=host.env(), text=True, **pipes)

    def send(self, code):
        print(code, file=self.process.stdin, flush=True)

    def __call__(self, code):
        self.send(code)
        assert is_readable(self.process.stdout), code
        line = self.process.stdout.readline()
        assert line.strip(), self.process.stdout.read() + self.process.log()
        return json.loads(line)

    def lock(self, name="job", ttl=3600):
        """Takes a lock into the variable of that name, and returns the job."""
        self(f"${name} = $c->lock('/shop/{name}', {ttl})")
        return self


def locks_held(host):
    """Returns the number of locks that the host's server keeps alive."""
    return int(re.search(r"^cfgstore_locks_held\S* (\d+)", host.request("GET", "/metrics").text, re.M)[1])


def leases(host):
    return len(host.call("lease/leases").get("leases", []))
