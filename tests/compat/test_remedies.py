"""Each exception in docs/upgrade.md has the symptom that the page names, and its remedy works."""

import shutil
import sys

import pytest

from compat.workspace import Workspace, b64, new_url, status_with
from harness import Case, eventually

# Debian's user nobody, in the group of the servers that root starts.
IN_THE_GROUP = ("setpriv", "--reuid=65534", "--regid=0", "--clear-groups")


class Remedies(Case):
    def setUp(self):
        self.workspace = Workspace(self.world)
        self.root = self.workspace.directory

    def start(self, *flags, name="store"):
        return self.workspace.start(self.root / name, *flags)

    def for_everybody(self, program):
        """Copies a program out of the build, which other users may be unable to reach."""
        self.root.chmod(0o755)
        return shutil.copy(self.workspace.build / program, self.root)

    def test_origins_and_host_names_are_listed(self):
        origin, host = "https://console.example.com", "config.example.com"
        listed = ("--cors", origin, "--host-whitelist", f"{host},127.0.0.1")
        everything = ("--cors", "*", "--host-whitelist", "*")
        for flags, expected in (((), [403, 421]), (listed, [200, 200]), (everything, [200, 200])):
            url = new_url()
            server = self.start(f"--listen-client-urls={url}", *flags)
            found = [status_with(url, "Origin", origin), status_with(url, "Host", host)]
            self.assertEqual(found, expected)
            server.kill()

    @pytest.mark.root
    def test_a_prepared_directory_admits_the_group(self):
        cfgctl = self.for_everybody("cfgctl")
        self.workspace.run("install", "-d", "-m", "0750", "prepared")
        for name, is_admitted in (("new", False), ("prepared", True)):
            command = [cfgctl, "--endpoints", self.start(name=name).socket, "--timeout=60", "put", "a", 1]
            done = self.workspace.run(*IN_THE_GROUP, *command, check=False)
            self.assertEqual(done.returncode == 0, is_admitted, done)

    @pytest.mark.root
    def test_the_group_reads_a_seed_after_chmod(self):
        cfgstored, server = self.for_everybody("cfgstored"), self.start()
        server.cfgctl("put", "a", 1)
        server.cfgctl("mirror", "save", "seed.snap")
        self.assertNotEqual(self.workspace.run(*IN_THE_GROUP, "cat", "seed.snap", check=False).returncode, 0)
        self.workspace.run("chmod", "0640", "seed.snap")
        self.workspace.run("install", "-d", "-m", "0700", "-o", "65534", "agent")
        flags = [f"--endpoints={new_url()}", f"--seed={self.root}/seed.snap"]
        agent = self.workspace.start(self.root / "agent", *flags, program=[*IN_THE_GROUP, cfgstored])
        code = "posix_setuid(65534); echo cfgstore_get('a');"
        self.assertEqual(agent.php(code, "extension=posix"), "1")

    def test_reads_work_with_a_readable_keyring_or_without_one(self):
        server, keyring = self.start(), self.root / "keyring.json"
        server.cfgctl("put", "a", 1)
        code = "try { echo cfgstore_get('a'); } catch (Cfgstore\\Exception\\SealedException) { echo 'sealed'; }"
        setting = f"cfgstore.keyring={keyring}"
        self.assertEqual(server.php(code, setting), "sealed")
        self.assertEqual(server.php(code), "1")
        server.cfgctl("--keyring", keyring, "keys", "new", "--pattern", "/secret/*")
        self.assertEqual(server.php(code, setting), "1")

    def test_destructive_commands_run_with_yes(self):
        server = self.start()
        server.cfgctl("put", "/app/a", 1)
        (self.root / "empty").mkdir()

        def content():
            return server.v3("kv/range", key=b64("/app/a")).get("kvs"), server.json("retention", "list")

        for line in (
            "apply -f empty --prefix /app/ --prune",
            "retention set /none/ --count 0",
            "retention set /hour/ --count 5 --max-age 23h",
        ):
            before = content()
            self.assertEqual((server.cfgctl(*line.split(), check=False).returncode, content()), (2, before))
            server.cfgctl(*line.split(), "--yes")
            self.assertNotEqual(content(), before)

    def test_an_exact_read_takes_no_path(self):
        server = self.start()
        server.cfgctl("put", "db", '{"port": 1}')
        for flags, status in ((), 0), (["--exact"], 1):
            self.assertEqual(server.cfgctl("get", "db.port", *flags, check=False).returncode, status)
        code = """import cfgstore, sys
client = cfgstore.open(sys.argv[1], call_timeout=60)
for options in {}, {"exact": True}:
    print(client.get("db.port", None, **options), client.has("db.port", **options))"""
        printed = self.workspace.run(sys.executable, "-c", code, server.socket).stdout
        self.assertEqual(printed, b"1 True\nNone False\n")

    def test_apply_prunes_an_exact_prefix_and_skips_a_hidden_file(self):
        server = self.start()
        server.cfgctl("put", "/app-old", 1)
        (self.root / "config").mkdir()
        for name in ("-new.toml", ".hidden.toml"):
            (self.root / "config" / name).write_text("a = 1")
        apply = ["apply", "-f", "config", "--prefix", "/app", "--prune", "--yes"]
        self.assertEqual(server.cfgctl(*apply, check=False).returncode, 2)
        server.cfgctl(*apply, "--exact-prefix")
        self.assertEqual(server.cfgctl("get", "/app", "--prefix", "--keys-only").stdout, b"/app-new\n")

    def test_put_keeps_a_byte_order_mark_if_asked(self):
        server, marked = self.start(), b"\xef\xbb\xbf{}"
        for flags, stored in ((), b"{}"), (["--format", "raw"], marked):
            server.cfgctl("put", "a", "-", *flags, stdin=marked)
            self.assertEqual(server.v3("kv/range", key=b64("a"))["kvs"][0]["value"], b64(stored))

    def test_a_lease_with_another_id_outlives_its_key(self):
        server = self.start()
        for lease in (7, 0x7EC0000000000007):
            server.v3("lease/grant", ID=str(lease), TTL=600)
            server.v3("kv/put", key=b64("a"), value=b64("1"), lease=str(lease))
        server.cfgctl("del", "a")
        eventually(lambda: server.v3("lease/leases").get("leases") == [{"ID": "7"}], "the end of one lease")

    def test_python_reads_from_the_server_if_asked(self):
        code = """import cfgstore, sys
for options in {}, {"linearizable": True}:
    client = cfgstore.open(sys.argv[1], call_timeout=60, **options)
    client.put("a", 1)
    print(client.get("a"), client.mirror_status().synced)"""
        printed = self.workspace.run(sys.executable, "-c", code, self.start().socket).stdout
        self.assertEqual(printed, b"1 True\n1 False\n")
