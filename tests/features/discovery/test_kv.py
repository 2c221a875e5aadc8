"""Consul's KV, transactions and sessions, and how they meet the rest of cfgstore."""

import base64
import contextlib
import http.client
import json
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import harness
import pytest
from harness import CONSUL, eventually

RECORDS = "/_cfgstore/lock/"
WAITERS = 500
UNKNOWN = "00000000-1111-2222-3333-444444444444"


class Api:
    def __init__(self, host, user=None):
        self.host, self.headers = host, {"X-Consul-Token": f"{user}:{user}-password"} if user else {}

    def send(self, method, path, body=None):
        return self.host.http(method, f"/v1/{path}", body, self.headers)

    def get(self, target):
        return self.send("GET", f"kv/{target}")

    def entry(self, name):
        response = self.get(name)
        return None if response.status == 404 else response.json()[0]

    def state(self, name):
        entry = self.entry(name)
        value = entry and base64.b64decode(entry["Value"] or "")
        return entry and (value, entry["Flags"], entry["LockIndex"], entry.get("Session"))

    def put(self, target, value=""):
        return self.send("PUT", f"kv/{target}", value).json()

    def delete(self, target):
        return self.send("DELETE", f"kv/{target}").json()

    def session(self, **fields):
        return self.send("PUT", "session/create", {"LockDelay": "0s", **fields}).json()["ID"]

    def destroy(self, session):
        assert self.send("PUT", f"session/destroy/{session}").json() is True

    def txn(self, *operations):
        body = [{"KV": {"Verb": verb, "Key": key, **dict(*more)}} for verb, key, *more in operations]
        return self.send("PUT", "txn", body)

    def await_watch(self):
        """Until the host's watch runs, it keeps no answer, and the index of a list moves with every write."""
        def has_own_index():
            self.put("probe", str(time.time()))
            return self.get("none?keys").index < self.get("probe").index

        eventually(has_own_index)

    @contextlib.contextmanager
    def blocked(self, path):
        """Sends a blocking query for the present index. It yields a function that returns the response."""
        index = self.send("GET", path).index
        address = urlsplit(self.host.consul).netloc
        with contextlib.closing(http.client.HTTPConnection(address, timeout=harness.PATIENCE_SECS)) as connection:
            target = f"/v1/{path}{'&' if '?' in path else '?'}index={index}&wait=10m"
            connection.request("GET", target, None, self.headers)

            def result():
                raw = connection.getresponse()
                response = harness.Response(raw.status, raw.headers, raw.read())
                assert response.status == 500 or response.index > index, (path, index, response.index)
                return response

            result.is_waiting = lambda: not harness.is_readable(connection.sock, 0)
            yield result


def stored_keys(host, prefix):
    return host.ctl("get", prefix, "--prefix", "--keys-only").split()


def lease_of(host, session):
    request = {"key": base64.b64encode(f"{RECORDS}/##consul/sessions/{session}".encode()).decode()}
    return harness.request("POST", f"{host.url}/v3/kv/range", request).json()["kvs"][0]["lease"]


def lease_call(host, call, lease):
    return harness.request("POST", f"{host.url}/v3/lease/{call}", {"ID": lease}).json()


class Common:
    """`api` is the host under test, and `other` reaches the same keys by the longest way."""

    def test_php_reads_what_consul_wrote_and_the_reverse(self):
        self.assertTrue(self.api.put("shared/db?flags=7", '{"host": "db1"}'))
        code = "$c = new Cfgstore\\Client(); echo $c->getString('/shared/db.host'); $c->set('/shared/db', 5);"
        self.assertEqual(self.api.host.php(code), "db1")
        self.assertEqual(self.api.state("shared/db"), (b"5", 0, 0, None))
        self.assertIn("db1", self.api.host.ctl("history", "/shared/db"))

    def test_a_read_shows_each_write_of_another_host(self):
        for number in range(10):
            self.other.put("fresh/a", str(number))
            for _ in range(2):
                self.assertEqual(self.api.get("fresh/a?raw").text, str(number))
                self.assertEqual(self.api.get("fresh/?recurse").json(), [self.other.entry("fresh/a")])
            self.api.put("fresh/a", "own")
            eventually(lambda: self.api.get("fresh/a?raw&stale").text == "own")

    def test_an_equal_put_makes_no_revision(self):
        for target in "equal", "equal?flags=18446744073709551615", "equal":
            before = self.api.entry("equal")
            self.api.put(target, b"\0\xff")
            written = self.api.entry("equal")
            self.api.put(target, b"\0\xff")
            self.assertNotEqual(written, before)
            self.assertEqual(self.api.entry("equal"), written)

    def test_concurrent_writers_lose_no_update(self):
        def add(api):
            for _ in range(5):
                while True:
                    entry = api.entry("counter")
                    if api.put(f"counter?cas={entry['ModifyIndex']}&flags={entry['Flags'] + 1}"):
                        break
                self.assertTrue(api.put(f"contended?flags={entry['Flags'] + 1}"))

        self.api.put("counter")
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(add, [self.api, self.other] * 2))
        self.assertEqual(self.api.entry("counter")["Flags"], 20)

    def test_a_blocking_query_ends_only_for_its_own_keys(self):
        self.api.put("block/a/1")
        self.api.put("block/a/2")
        with contextlib.ExitStack() as stack:
            paths = "block/a/?keys", "block/a/?recurse&stale", "block/a/2", "block/new"
            names, entries, key, missing = (stack.enter_context(self.api.blocked(f"kv/{path}")) for path in paths)
            self.other.put("block/ab")
            self.other.delete("block/ab")
            self.other.put("block/a/2")
            self.api.get("block/?keys")
            self.assertTrue(all(query.is_waiting() for query in (names, entries, key, missing)))
            self.other.delete("block/a/2")
            self.assertEqual((names().json(), len(entries().json()), key().status), (["block/a/1"], 1, 404))
            self.other.host.ctl("put", "/block/new", "1")
            self.assertEqual(missing().json()[0]["Value"], "MQ==")

    def test_a_transaction_sees_its_writes_and_is_atomic(self):
        self.api.put("txn/old?flags=1")
        value = {"Value": "MQ==", "Flags": 2}
        writes = ("set", "txn/a"), ("delete-tree", "txn/"), ("set", "txn/b"), ("set", "txn/b", value)
        done = self.api.txn(*writes, ("get-tree", "txn/"))
        self.assertEqual([result["KV"] for result in done.json()["Results"][3:]], self.api.get("txn/?recurse").json())
        self.assertEqual(stored_keys(self.api.host, f"{RECORDS}/txn/"), [f"{RECORDS}/txn/b##consul/entry"])
        failed = self.api.txn(("delete", "txn/b"), ("get", "txn/b"), ("cas", "txn/c", {"Index": 1}))
        self.assertEqual((failed.status, [error["OpIndex"] for error in failed.json()["Errors"]]), (409, [1, 2]))
        self.assertEqual(self.api.state("txn/b"), (b"1", 2, 0, None))

    def test_the_largest_transaction_fits_into_one_of_the_store(self):
        session = self.api.session()
        locks = [("lock", f"many/{number}", {"Session": session}) for number in range(65)]
        self.assertEqual([self.api.txn(*locks[:count]).status for count in (65, 64)], [413, 200])
        self.api.destroy(session)
        self.assertEqual([entry.get("Session") for entry in self.api.get("many/?recurse").json()], [None] * 64)

    def test_a_lock_survives_puts_but_not_its_deletion(self):
        first, second = self.api.session(), self.other.session()
        self.assertTrue(self.api.put(f"lock?acquire={first}&flags=3", "1"))
        self.assertFalse(self.other.put(f"lock?acquire={second}") or self.other.put(f"lock?release={second}"))
        self.assertEqual(self.other.state("lock"), (b"1", 3, 1, first))
        self.api.host.ctl("put", "/lock", "2")
        self.assertEqual(self.other.state("lock"), (b"2", 0, 0, first))
        self.api.host.ctl("del", "/lock")
        self.api.host.ctl("put", "/lock", "3")
        self.assertEqual(self.other.state("lock"), (b"3", 0, 0, None))
        self.assertTrue(self.other.put(f"lock?acquire={second}"))
        self.api.destroy(first)
        self.assertEqual(self.api.state("lock"), (b"", 0, 1, second))

    def test_the_end_of_a_lease_releases_or_deletes(self):
        for behavior, expected in ("release", (b"1", 3, 1, None)), ("delete", None):
            session = self.other.session(TTL="1h", Behavior=behavior)
            self.other.put(f"ending/{behavior}?acquire={session}&flags=3", "1")
            lease = lease_of(self.member, session)
            self.assertEqual(lease_call(self.member, "timetolive", lease)["grantedTTL"], "7200")
            with self.api.blocked(f"kv/ending/{behavior}") as key, self.api.blocked("session/list") as sessions:
                lease_call(self.member, "revoke", lease)
                self.assertNotIn(session, key().text + sessions().text)
            self.assertEqual(self.api.state(f"ending/{behavior}"), expected)
            self.assertEqual(self.api.send("PUT", f"session/renew/{session}").status, 404)

    def test_a_lock_delay_follows_an_end_but_not_a_release(self):
        long, short, last = self.api.session(LockDelay=60), self.api.session(LockDelay="50ms"), self.other.session()
        self.assertTrue(self.api.put(f"delay/a?acquire={long}") and self.api.put(f"delay/a?release={long}"))
        self.assertTrue(self.api.put(f"delay/a?acquire={short}") and self.api.put(f"delay/b?acquire={long}"))
        self.api.destroy(long)
        self.api.destroy(short)
        self.api.delete("delay/b")
        self.assertFalse(self.other.put(f"delay/b?acquire={last}"))
        eventually(lambda: self.other.put(f"delay/a?acquire={last}"))

    def test_schemas_and_protection_apply(self):
        schema = self.world.dir / "schema.json"
        schema.write_text(json.dumps({"type": "integer"}))
        self.api.host.ctl("schema", "bind", "/typed/*", schema)
        session = self.api.session(Behavior="delete")
        self.api.put(f"guarded/held?acquire={session}", "1")
        self.api.host.ctl("protect", "set", "/guarded/", "--approvals", "0")
        self.addCleanup(self.api.host.ctl, "protect", "remove", "/guarded/")
        for method, target, reason in [
            ("PUT", "typed/a", "integer"), ("PUT", "typed/a?cas=0", "integer"), ("PUT", "guarded/a", "change set"),
            ("DELETE", "guarded/held", "change set"), ("DELETE", "guard?recurse", "change set"),
        ]:
            response = self.api.send(method, f"kv/{target}", "true" if method == "PUT" else None)
            self.assertEqual(response.status, 400, response.text)
            self.assertIn(reason, response.text)
        self.assertTrue(self.api.put("typed/a", "1"))
        self.api.destroy(session)
        self.assertEqual(self.api.state("guarded/held"), (b"1", 0, 1, None))


class Store(Common, harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.member = cls.world.store(*CONSUL, "--listen-client-urls", "http://127.0.0.1:0")
        cls.api, cls.other = Api(cls.member), Api(cls.member)
        cls.api.await_watch()

    def test_a_recursive_deletion_spares_instances_and_other_locks(self):
        self.member.ctl("service", "register", "web")
        self.member.ctl("put", f"{RECORDS}/job/1", "")
        self.api.put("services?flags=1")
        self.assertEqual(self.api.get("ser?keys").json(), ["services"])
        self.assertTrue(self.api.delete("?recurse"))
        self.assertEqual(self.api.get("?keys").status, 404)
        (instance,) = stored_keys(self.member, "/services/")
        self.assertEqual(self.api.get(instance[1:]).status, 404)
        self.assertIn(f"{RECORDS}/job/1", stored_keys(self.member, RECORDS))
        self.assertEqual([key for key in stored_keys(self.member, RECORDS) if key.endswith("/entry")], [])

    def test_what_is_wrong_or_unsupported_is_refused_with_the_reason(self):
        for method, path, body, status, reason in [
            ("PUT", "kv/services/a", "", 400, "belong to cfgstore"),
            ("DELETE", "kv/_cfgstore/tree", None, 400, "belong to cfgstore"),
            ("PUT", "kv/a%23%23consul/entry", "", 400, "##consul/"),
            ("GET", "kv/", None, 400, "Missing key name"),
            ("POST", "kv/a", "", 405, "GET, PUT or DELETE"),
            ("PUT", "kv/a?cas=1&acquire=a", "", 400, "Conflicting flags"),
            ("PUT", "kv/a?ttl=1", "", 400, "not supported"),
            ("PUT", "kv/a", "x" * (512 * 1024 + 1), 413, "524288"),
            ("PUT", f"kv/a?acquire={UNKNOWN}", "", 500, "invalid session"),
            ("PUT", "txn", [{"KV": {"Verb": "set", "Key": "k" * 20000}}], 413, "16384"),
            ("PUT", "txn", [{"Node": {"Verb": "get"}}], 400, "only KV"),
            ("PUT", "session/create", {"TTL": "5s"}, 500, "Invalid Session TTL"),
            ("PUT", "session/create", {"Checks": ["service:web"]}, 400, "give it a TTL"),
            ("PUT", "session/create", {"Node": "elsewhere"}, 400, "the host that creates it"),
        ]:
            response = self.api.send(method, path, body)
            self.assertEqual(response.status, status, response.text)
            self.assertIn(reason, response.text)


class Agents(Common, harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cluster = cls.world.cluster(1)
        cls.api, cls.other = (Api(cls.world.agent(cluster, *CONSUL, "--service-host", name)) for name in "ab")
        cls.member = cluster[0]
        cls.api.await_watch()

    def test_a_session_without_a_ttl_outlasts_a_restart_and_ends_with_its_host(self):
        host = self.world.agent(self.member.url, *CONSUL, "--service-host", "c", "--service-host-ttl", "1h")
        bound, unbound = Api(host).session(), Api(host).session(Checks=[])
        self.api.put(f"hosted?acquire={bound}")
        lease = lease_of(self.member, bound)

        def remaining():
            return int(lease_call(self.member, "timetolive", lease)["TTL"])

        host.stop()
        eventually(lambda: remaining() < 3598)
        latest_end = time.monotonic() + 3598
        host.start()
        eventually(lambda: time.monotonic() + remaining() > latest_end)
        host.kill()
        with self.api.blocked("kv/hosted") as key:
            lease_call(self.member, "revoke", lease)
            self.assertNotIn("Session", key().json()[0])
        self.assertEqual([session["ID"] for session in self.api.send("GET", "session/node/c").json()], [unbound])


class Permissions(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = cls.world.cluster(1, "--bcrypt-cost", "4", *CONSUL, "--service-role", "shop")
        member = cls.cluster[0]
        for name in "shop/a", "shop/exact", "secret/a":
            Api(member).put(f"{name}?flags=1", "1")
        rights = {"shop": "readwrite", "reader": "read", "drop": "write"}
        member.enable_auth({user: {"/shop/": right} for user, right in rights.items()} | {"one": {}})
        member.ctl("role", "grant-permission", "one", "readwrite", "/shop/exact")
        cls.root, cls.shop, cls.reader, cls.drop, cls.one = (Api(member, user) for user in ("root", *rights, "one"))

    def test_lists_are_cut_also_after_another_caller_read_them(self):
        self.assertIn("secret/a", self.root.get("?keys").json())
        self.assertEqual(self.root.get("secret/a?raw").text, "1")
        for api in self.reader, Api(self.shop.host):
            self.assertEqual(api.get("?keys&separator=/").json(), ["shop/"])
            self.assertNotIn("secret/a", api.get("?keys").json())
            self.assertEqual([api.get(target).status for target in ("secret/?keys", "secret/a?raw")], [404, 403])
            self.assertEqual(api.entry("shop/a")["Flags"], 1)

    def test_a_write_needs_the_permission_even_if_it_would_change_nothing(self):
        for method, targets in ("PUT", ["a", "a?flags=1", "a?cas=1"]), ("DELETE", ["b", "?recurse"]):
            for target in targets:
                self.assertEqual(self.reader.send(method, f"kv/shop/{target}", "1").status, 403, target)
        self.assertEqual(self.shop.send("DELETE", "kv/?recurse").status, 403)
        self.assertTrue(self.drop.put("shop/dropped") and self.drop.delete("shop/dropped"))

    def test_one_exact_key_works_without_flags(self):
        self.assertEqual(self.root.state("shop/exact"), (b"1", 1, 0, None))
        self.assertEqual(self.one.state("shop/exact"), (b"1", 0, 0, None))
        self.assertTrue(self.one.put(f"shop/exact?cas={self.one.entry('shop/exact')['ModifyIndex']}", "2"))
        self.assertTrue(self.one.put("shop/exact", "3"))
        self.assertEqual(self.one.get("?keys").json(), ["shop/exact"])
        self.assertEqual(self.one.send("PUT", "kv/shop/exact?flags=1").status, 403)
        self.assertTrue(self.one.delete("shop/exact"))

    def test_a_session_is_for_those_who_may_write_its_keys(self):
        own, foreign = Api(self.shop.host).session(TTL="1h"), self.root.session()
        self.assertTrue(Api(self.shop.host).put(f"shop/lock?acquire={own}"))
        self.assertTrue(self.root.put(f"secret/lock?acquire={foreign}"))
        for api, path in [
            (self.reader, "session/create"), (self.reader, f"session/destroy/{own}"),
            (self.shop, f"session/renew/{foreign}"), (self.shop, f"kv/shop/b?acquire={foreign}"),
        ]:
            self.assertEqual(api.send("PUT", path).status, 403, path)
        self.assertEqual([session["ID"] for session in self.reader.send("GET", "session/list").json()], [own])
        self.assertEqual(self.shop.send("PUT", f"session/renew/{own}").json()[0]["TTL"], "1h")
        self.shop.destroy(own)
        self.assertEqual(self.reader.state("shop/lock"), (b"", 0, 1, None))

    def test_an_agent_with_one_prefix_serves_locks_and_blocking_queries(self):
        agent = self.world.agent(self.cluster, *CONSUL, *self.world.login("shop"), "--consul-prefix", "/shop/")
        api = Api(agent, "shop")
        session = api.session(Behavior="delete")
        self.assertTrue(api.put(f"partial/a?acquire={session}"))
        self.assertEqual(self.root.entry("shop/partial/a")["Session"], session)
        with api.blocked("kv/partial/?recurse") as entries:
            api.destroy(session)
            self.assertEqual(entries().status, 404)

    def test_hosts_with_different_prefixes_respect_each_others_locks(self):
        agent = self.world.agent(self.cluster, *CONSUL, *self.world.login("shop"), "--consul-prefix", "/shop/")
        sides = [(Api(agent, "shop"), "both"), (self.root, "shop/both")]
        for (first, name), (second, other_name) in sides, sides[::-1]:
            holder, rival = first.session(), second.session()
            self.assertTrue(first.put(f"{name}?acquire={holder}"))
            self.assertFalse(second.put(f"{other_name}?acquire={rival}"))
            self.assertEqual(second.entry(other_name)["Session"], holder)
            first.destroy(holder)
            self.assertTrue(second.put(f"{other_name}?acquire={rival}"))
            second.destroy(rival)

    def test_a_lock_ends_after_the_last_host_of_its_prefix(self):
        flags = "--consul-prefix", "/shop/last/", "--service-host", "last", "--service-host-ttl", "5s"
        api = Api(self.world.agent(self.cluster, *CONSUL, *self.world.login("shop"), *flags), "shop")
        self.assertTrue(api.put(f"a?acquire={api.session(Behavior='delete')}"))
        api.host.kill()
        harness.eventually(lambda: self.root.entry("shop/last/a") is None)

    def test_a_query_beyond_the_rights_of_the_agent_still_wakes(self):
        api = Api(self.world.agent(self.cluster, *CONSUL, *self.world.login("shop")), "root")
        self.root.put("secret/later", "1")
        with api.blocked("kv/secret/later?raw") as key:
            api.get("secret/later")
            self.root.put("secret/later", "2")
            self.assertEqual(key().text, "2")
        self.assertIn("--consul-prefix", api.send("PUT", "session/create").text)


class Outage(harness.Case):
    def test_the_holder_of_a_lock_hears_of_it_and_a_stale_reader_does_not(self):
        cluster = self.world.cluster(1)
        api = Api(self.world.agent(cluster, *CONSUL))
        api.await_watch()
        api.put(f"leader?acquire={api.session(TTL='1h')}", "me")
        api.get("leader?keys")
        with api.blocked("kv/leader?consistent") as monitor, api.blocked("kv/leader?stale&raw") as stale:
            cluster.kill()
            self.assertEqual(monitor().status, 500)
            self.assertEqual(api.get("leader?stale&raw").text, "me")
            self.assertTrue(stale.is_waiting())
            cluster.start()
            cluster[0].ctl("put", "/leader", "you")
            self.assertEqual(stale().text, "you")


@pytest.mark.long
class Slow(harness.Case):
    def test_a_session_lasts_twice_its_ttl(self):
        api, start = Api(self.world.store(*CONSUL)), time.monotonic()
        api.put(f"lock?acquire={api.session(TTL='10s')}")
        with api.blocked("kv/lock") as key:
            self.assertNotIn("Session", key().json()[0])
        self.assertGreater(time.monotonic() - start, 19)

    def test_a_lock_and_its_monitor_outlast_each_frozen_member(self):
        cluster = self.world.cluster(3)
        api = Api(self.world.agent(cluster, *CONSUL))
        session = api.session()
        api.put(f"lock?acquire={session}")
        with api.blocked("kv/lock") as monitor:
            for member in cluster:
                member.pause()
                # Nobody renews this session, and it has more time than the host.
                witness = harness.eventually(lambda: api.session(TTL="10s"))
                harness.eventually(lambda id=witness: api.send("GET", f"session/info/{id}").json() == [])
                member.resume()
            self.assertEqual(api.entry("lock")["Session"], session)
            self.assertTrue(monitor.is_waiting())

    def test_one_change_wakes_many_queries(self):
        api = Api(self.world.agent(self.world.cluster(1), *CONSUL))
        api.await_watch()
        api.put("many/a")
        with contextlib.ExitStack() as stack:
            queries = [stack.enter_context(api.blocked("kv/many/?keys")) for _ in range(WAITERS)]
            api.put("many/b")
            self.assertEqual([query().json() for query in queries], [["many/a", "many/b"]] * WAITERS)
