"""The breaking changes in CHANGELOG.md have the symptoms that it names, and their workarounds work."""

import json
import shutil
import sys

import pytest

from compat.stored import zookeeper_flags
from compat.workspace import Workspace, b64, new_url, status_with
from compat.zookeeper import ZooKeeper
from harness import ROOT, Case, eventually

# Debian's user nobody, in the group of the servers that root starts.
IN_THE_GROUP = ("setpriv", "--reuid=65534", "--regid=0", "--clear-groups")


def stored(server, key):
    return server.v3("kv/range", key=b64(key))["kvs"][0]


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

    def test_keys_with_a_ttl_fill_the_old_quota_once_it_is_raised(self):
        quota = 1_000_000
        code = """$c = new Cfgstore\\Client();
            try {
                for ($i = 0; $i < 20; $i++) { $c->putBytes("k$i", str_repeat('x', 50000), ttl: 3600); }
                echo 'fits';
            } catch (Cfgstore\\Exception\\ExhaustedException) { echo $i; }"""
        for factor, expected in (1, "9"), (2.25, "fits"):
            server = self.start(f"--quota-backend-bytes={int(quota * factor)}", name=expected)
            self.assertEqual(server.php(code), expected)

    def test_expire_renews_a_key_across_a_restart(self):
        server = self.start()
        server.cfgctl("put", "a", 1, "--ttl", 600)
        server.php("(new Cfgstore\\Client())->expire('a', 86400);")
        server.kill()
        server = self.start()
        self.assertGreater(int(server.v3("lease/timetolive", ID=stored(server, "a")["lease"])["TTL"]), 600)

    def test_a_key_with_a_ttl_is_exported_if_asked_and_made_permanent_by_put(self):
        server = self.start()
        server.cfgctl("put", "/a", 1, "--ttl", 3600)
        server.cfgctl("service", "register", "web")
        for flags, files in ((), []), (["--include-leased"], ["a.json"]):
            said = server.cfgctl("export", "--prefix", "/", "-o", "out", *flags).stderr
            self.assertIn(b"/services/web/", said)
            self.assertEqual([file.name for file in (self.root / "out").iterdir()], files)
        server.cfgctl("apply", "--prefix", "/", "-f", "out")
        self.assertIn("lease", stored(server, "/a"))
        server.cfgctl("put", "/a", 1)
        self.assertNotIn("lease", stored(server, "/a"))

    def test_a_yaml_file_can_say_null(self):
        server = self.start()
        for text, value in ("# nothing\n", "{}"), ("# nothing\nnull\n", "null"):
            (self.root / "a.yaml").write_text(text)
            server.cfgctl("apply", "-f", "a.yaml")
            self.assertEqual(stored(server, "a")["value"], b64(value))

    def test_a_secret_field_is_encrypted_under_its_own_key_or_with_its_document(self):
        server, document = self.start(), '{"password": "hunter2"}'
        field, whole = ("--keyring", "field.json"), ("--keyring", "whole.json")
        server.cfgctl(*field, "keys", "new", "--pattern", "db.password")
        server.cfgctl(*whole, "keys", "new", "--pattern", "db.password", "--pattern", "db")
        self.assertIn(b"only whole keys", server.cfgctl(*field, "put", "db", document, check=False).stderr)
        apart = {"db": '{"password": null}', "db.password": '"hunter2"'}
        for keyring, values in (whole, {"db": document}), (field, apart):
            for key, value in values.items():
                server.cfgctl(*keyring, "put", key, value)
            self.assertIn(b"hunter2", server.cfgctl(*keyring, "get", "db.password").stdout)
            self.assertNotIn(b"hunter2", server.cfgctl("get", "db", "--prefix").stdout)

    def test_a_rule_names_the_document_or_a_field_with_its_own_key(self):
        server, keyring = self.start(), ("--keyring", "keyring.json")
        server.cfgctl(*keyring, "keys", "new", "--pattern", "/*")
        for key, rule in ("/a", ("protect", "set", "--approvals=0")), ("/b", ("schema", "bind", "--sealed")):
            server.cfgctl("put", key, '{"field": 1}')
            self.assertIn(b"only whole keys", server.cfgctl(*rule, f"{key}.field", check=False).stderr)
            for name in f"{key}.field", key:
                server.cfgctl(*keyring, "put", name, 1)
                server.cfgctl(*rule, name)

    def test_an_acl_is_set_before_the_protection(self):
        url, flags = zookeeper_flags(2)
        server, client, acl = self.start(*flags), ZooKeeper.session(url), [(31, "ip", "127.0.0.1")]
        client.create("/before", "", acl=acl)
        for folder in "before", "after":
            server.cfgctl("protect", "set", f"/zk/{folder}/prod/", "--approvals=0")
        with self.assertRaisesRegex(AssertionError, "failed with -102"):
            client.create("/after", "", acl=acl)
        self.assertEqual(client.nodes("/before")["/before"]["acl"], [[31, "ip", "127.0.0.1"]])

    def test_each_host_registers_under_its_own_name(self):
        url = new_url()
        member = self.start(f"--listen-client-urls={url}", "--service-host=web1")
        member.cfgctl("service", "register", "web", "--port", 1)
        for name, ports in ("web1", [1]), ("web2", [1, 2]):
            agent = self.start(f"--endpoints={url}", f"--service-host={name}", "--service-address=127.0.0.2", name=name)
            agent.cfgctl("service", "register", "web", "--port", 2, check=False)
            instances = member.json("service", "find", "web")[0]["instances"]
            self.assertEqual(sorted(instance["port"] for instance in instances), ports)

    def test_a_lock_shortens_its_ttl_to_a_public_constant(self):
        server = self.start()
        longest = server.php(f"""require '{ROOT}/bindings/php/autoload.php';
            (new Cfgstore\\OwnedLock(new Cfgstore\\Client(), 'a'))->acquire('me', 1e10);
            echo Cfgstore\\Connection::LONGEST_TTL_SECS;""")
        self.assertEqual(server.v3("lease/timetolive", ID=stored(server, "a")["lease"])["grantedTTL"], longest)

    def test_a_process_outlives_its_health_check_with_setsid(self):
        waiter = f"cd {self.root}; (while [ -d services ] && [ ! -e go ]; do sleep 0.1; done; touch survived) &"
        check = {"command": ["sh", "-c", f"setsid sh -c '{waiter}'; true"], "interval": "1h"}
        (self.root / "services").mkdir()
        (self.root / "services/web.json").write_text(json.dumps({"name": "web", "check": check}))
        server = self.start(f"--services-dir={self.root}/services")
        eventually(lambda: server.cfgctl("service", "find", "web", check=False).returncode == 0, "the check to pass")
        (self.root / "go").touch()
        eventually((self.root / "survived").exists, "the process to go on")
