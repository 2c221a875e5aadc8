"""Get, put, watch and lock in php-fpm requests: on a single host, and in a cluster that loses its leader."""

import json

from harness import BUILD, PATIENCE_SECS, Fpm, eventually, fpm
from features.releases.shop import leader_of

PAGE = """<?php
$config = new Cfgstore\\Client(prefix: '/shop/');
try {
    echo json_encode((function () use ($config) { %s })());
} catch (Cfgstore\\Exception\\LockBusyException) {
    echo '"busy"';
}
"""


class Site:
    def __init__(self, world, name, *settings):
        own = f"cfgstore.data_dir={world.dir / name}", f"cfgstore.cfgstored={BUILD}/cfgstored", "cfgstore.autostart=1"
        self.world, self.pool = world, Fpm(world, *own, f"cfgstore.timeout={PATIENCE_SECS}", *settings)

    def start(self, code):
        """Sends a request, and returns a function that waits for its result."""
        page = self.world.dir / f"page{next(self.world.numbers)}.php"
        page.write_text(PAGE % code)
        connection = fpm.send(self.pool.address, page)

        def result():
            _, body = fpm.receive(connection)
            assert body and "Fatal error" not in body, body
            return json.loads(body)

        return result

    def run(self, code):
        return self.start(code)()


def use(first, second, meanwhile=lambda: None):
    """A request on `first` holds a lock, and watches until `second` writes."""
    revision = first.run("return $config->put('db', ['host' => 'db1', 'port' => 5432]);")
    assert first.run("return $config->get('db');") == {"host": "db1", "port": 5432}
    holder = first.start(f"""
        $lock = $config->lock('export', ttl: 600.0);
        $config->put('holder', $lock->token);
        foreach ($config->watch('db', fromRevision: {revision + 1}) as $change) {{
            return [$change->value, $lock->isHeld()];
        }}""")
    token = eventually(lambda: second.run("return $config->get('holder', false);"))

    meanwhile()

    assert second.run("return $config->getInt('db.port');") == 5432
    assert second.run("return $config->lock('export')->token;") == "busy"
    second.run("return $config->set('db.host', 'db2');")
    assert holder() == [{"host": "db2", "port": 5432}, True]
    assert second.run(f"return $config->lock('export', wait: {PATIENCE_SECS})->token;") > token
    eventually(lambda: first.run("return $config->getString('db.host');") == "db2")


def test_a_single_host_needs_no_server(world):
    site = Site(world, "store")
    use(site, site)


def test_values_watches_and_locks_outlive_the_leader(world):
    # A busy machine must not cause further elections.
    members = world.cluster(3, "--election-timeout=5000")
    sites = [Site(world, name, f"cfgstore.endpoints={members.endpoints}") for name in ("web1", "web2")]

    def kill_the_leader():
        leader_of(members).kill()
        assert [site.run("return $config->getString('db.host');") for site in sites] == ["db1", "db1"]
        leader_of(members)

    use(*sites, kill_the_leader)
