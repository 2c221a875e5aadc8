"""The judge counts the status that the client gets, under each server and however PHP has set it."""

import os
import re
import shutil
from pathlib import Path
from urllib.parse import quote

import harness
from harness import eventually
from features.releases.shop import Pool, Release

PAGE = Path(__file__).resolve().parent / "status.php"
WAYS = [
    "code=503",
    "code=404",
    "third=503",
    "header=Status: 503 Service Unavailable",
    "header=status:500&echo",
    "header=Status: Not Found",
    "header=Status: 503&second=Status: 200",
    "header=Status: 200&second=Status: 503",
    "header=Status: 503&remove=Status",
    "header=Status: 503&header=Location: /",
    "header=Status-Code: 503",
    "header=Status: 200&code=500",
    "header=HTTP/1.1 503 Down",
    "header=HTTP/1.1 200 OK&header=Status: 503",
    "header=HTTP/1.1 404 Gone&header=Status: 503",
    "header=HTTP/1.1 200 OK&code=503",
    "header=HTTP/1.1 503 Down&code=404",
    "header=HTTP/1.1 503 Down&code=200",
    "callback=HTTP/1.1 503 Down",
    "code=503&callback=HTTP/1.1 200 OK",
    "shutdown=Status: 503",
    "code=503&echo&code=200",
    "echo&code=503",
    "echo&code=503&flush",
    "echo&flush&code=503&flush",
]


def cgi_status(head):
    """Reads a status as a web server does."""
    found = re.search(r"^Status:\s*(\d*)", head, re.IGNORECASE | re.MULTILINE)
    return int(found[1] or 502) if found else 200


class Status(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.world.store()
        cls.ini = cls.world.dir / "php.ini"
        settings = f"cfgstore.autostart=0\ncfgstore.data_dir={cls.host.dir}\ncfgstore.timeout=60\ndisplay_errors=0\n"
        cls.ini.write_text(f"extension={harness.BUILD}/cfgstore.so\n{settings}")

    def check(self, status_of, ways=WAYS):
        release = Release(self.host, "any").start("100%", manual=True, max_errors=1, slow_ms=600_000)
        self.addCleanup(release.call, "withdraw")
        queries = [quote(way, safe="&=") for way in ways]
        fails = {query: eventually(lambda query=query: status_of(query)) >= 500 for query in queries}

        def counts():
            return {name: int(count) for name, count in release.call("status")["release"]["steps"][0]["canary"].items()}

        # The good responses come first, so that no two mistakes can cancel each other.
        sent = 0
        for is_failure in False, True:
            batch = [query for query in queries if fails[query] == is_failure]
            for query in batch:
                status_of(f"read&{query}")
            sent += len(batch)
            eventually(lambda sent=sent: counts().get("requests") == sent, "the counts")
            self.assertEqual(counts().get("failed", 0), len(batch) * is_failure, batch)

    def check_port(self, port):
        def status_of(query):
            return harness.request("GET", f"http://127.0.0.1:{port}/{PAGE.name}?{query}").status

        def sees_sizes():
            for _ in range(20):
                status_of("page")
            return "with the change got a body of 512 bytes to 768 bytes" in release.call("status")["release"]["reason"]

        release = Release(self.host, "any").start("50%", compare_responses=True, slow_ms=600_000)
        eventually(sees_sizes)
        release.wait_for("WITHDRAWN")
        self.check(status_of)

    def test_php_fpm(self):
        pool = Pool(self.world, self.host, workers=1)
        self.check(lambda query: cgi_status(pool.respond(PAGE, query)[0]))

    def test_cgi(self):
        def status_of(query):
            fields = {"SCRIPT_FILENAME": str(PAGE), "REQUEST_METHOD": "GET", "QUERY_STRING": query}
            env = harness.environment(REDIRECT_STATUS="200", PHP_INI_SCAN_DIR="", **fields)
            return cgi_status(harness.run("php-cgi", "-c", self.ini, env=env).stdout)

        # Each request starts a process, and the rules are those of php-fpm.
        self.check(status_of, WAYS[:4])

    def test_the_built_in_server(self):
        port = harness.free_port()
        self.world.spawn("php", "-n", "-c", self.ini, "-S", f"127.0.0.1:{port}", "-t", PAGE.parent)
        self.check_port(port)

    def test_apache(self):
        port, root, modules = harness.free_port(), self.world.dir, Path("/usr/lib/apache2/modules")
        shutil.copy(PAGE, root)
        (root / "apache.conf").write_text(
            f"ServerRoot {root}\nServerName localhost\nPidFile pid\nErrorLog apache.log\nDefaultRuntimeDir {root}\n"
            f"Listen 127.0.0.1:{port}\nLoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so\n"
            f"LoadModule authz_core_module {modules}/mod_authz_core.so\n"
            f"LoadModule php_module {max(modules.glob('libphp*.so'))}\n"
            f"PHPIniDir {root}\nDocumentRoot {root}\nSetHandler application/x-httpd-php\n"
        )
        # Apache serves no request as root, and the store is open only to its owner.
        user = ["unshare", "--map-user=1", "--map-group=1"] if os.geteuid() == 0 else []
        env = harness.environment(PHP_INI_SCAN_DIR="")
        self.world.spawn(*user, "/usr/sbin/apache2", "-X", "-f", root / "apache.conf", env=env)
        self.check_port(port)
