"""Applications that keep running through a situation. They end with the test's world."""

import json
import subprocess

import cfgstore
import harness

PHP_LOOP = """
$config = new Cfgstore\\Client(prefix: '/shop/');
while ($line = fgets(STDIN)) {
    try {
        echo json_encode([eval("return $line;"), null]), "\n";
    } catch (Throwable $error) {
        echo json_encode([null, get_class($error) . ': ' . $error->getMessage()]), "\n";
    }
}
"""


def python(world, host, **options):
    """Returns a client with the prefix /shop/ in this process."""
    defaults = {"prefix": "/shop/", "autostart": False, "call_timeout": harness.PATIENCE_SECS}
    return world.enter_context(cfgstore.open(getattr(host, "socket", host), **defaults | options))


class PhpError(Exception):
    pass


class Php:
    """A PHP process with `$config`, a client with the prefix /shop/. A call evaluates an expression there."""

    def __init__(self, world, host, *settings):
        command = host.php_command(PHP_LOOP, *settings)
        self.process = world.spawn(*command, env=host.env(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        world.enter_context(self.process.stdin)
        world.enter_context(self.process.stdout)

    def send(self, expression):
        self.process.stdin.write(f"{expression}\n".encode())

    def result(self):
        assert harness.is_readable(self.process.stdout), "PHP does not respond"
        value, error = json.loads(self.process.stdout.readline())
        if error:
            raise PhpError(error)
        return value

    def __call__(self, expression):
        self.send(expression)
        return self.result()
