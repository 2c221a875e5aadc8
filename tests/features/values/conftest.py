import base64
import json
import sys

import harness
import pytest


class Store:
    """A store with the clients that the tests of fields compare."""

    def __init__(self, world):
        self.host, self.dir = world.store("--bcrypt-cost=4"), world.dir

    def ctl(self, *arguments, **options):
        return self.host.ctl(*arguments, cwd=self.dir, **options).strip()

    def write(self, *arguments):
        """Returns the revision."""
        return int(self.ctl(*arguments).split()[-1])

    def refused(self, code, *arguments):
        done = self.host.try_ctl(*arguments, cwd=self.dir)
        assert done.returncode == code, done
        return done.stdout + done.stderr

    def raw(self, key, value):
        """Writes a key as an etcd client does."""
        fields = {"key": key, "value": value}
        self.host.call("kv/put", {name: base64.b64encode(text.encode()).decode() for name, text in fields.items()})

    def get(self, *arguments):
        return json.loads(self.ctl("get", *arguments))

    def keys(self, prefix):
        return self.ctl("get", "--prefix", prefix, "--keys-only").split("\n")

    def php(self, code):
        return json.loads(self.host.php(f"$c = new Cfgstore\\Client(prefix: '/app.v2/'); echo json_encode({code});"))

    def python(self, code):
        script = f"import cfgstore, json; c = cfgstore.open(prefix='/app.v2/'); print(json.dumps({code}))"
        return json.loads(harness.run(sys.executable, "-c", script, env=self.host.env()).stdout)


@pytest.fixture
def store(world):
    return Store(world)
