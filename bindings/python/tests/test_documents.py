"""Paths, typed reads, layers and the history. tests/conformance has the rules that all languages share."""

import base64
import json
import sys
import time
import urllib.request

import cfgstore
from .support import TIMEOUT, StoreTest, start_server


class Paths(StoreTest):
    def test_every_read_takes_a_path(self):
        self.config.put("db", {"port": 1, "replicas": ["a"], "none": None})
        for config in [self.config, self.config.view(), self.open(self.address, linearizable=True)]:
            for _ in range(2):
                self.assertEqual([config["db.port"], config.get(b"db.replicas.0"), config.get("db.x", 7)], [1, "a", 7])
                self.assertEqual([config.has("db.none"), "db.port" in config, "db.x" in config], [True, True, False])
                config.get("db.replicas").append("b")
                self.assertEqual(config.get("db.replicas", frozen=True), ("a",))
                self.assertEqual(config.get_bytes("db.port"), b"1")
                self.assertEqual(config.entry("db.port").value, 1)
                self.assertRaises(cfgstore.NotFound, config.get, "db.x")

    def test_an_exact_read_takes_no_path_and_uses_all_layers(self):
        self.config.put("/base/db.json", [2])
        self.config.put("/base/db", {"port": 1})
        for options in [{}, {"linearizable": True}]:
            client = self.open(self.address, layers=["/prod/", "/base/"], **options)
            for config in [client, client, client.view()]:
                self.assertEqual([config.get("db.port"), config.has("db.port")], [1, True])
                self.assertEqual([config.get("db.port", 7, exact=True), config.has("db.port", exact=True)], [7, False])
                self.assertRaises(cfgstore.NotFound, config.get, "db.port", exact=True)
                config.get("db.json", exact=True).append(3)
                self.assertEqual([config.get("db.json", exact=True), config.has("db.json", exact=True)], [[2], True])
                self.assertEqual(config.get("db.json", frozen=True, exact=True), (2,))

    def test_a_repeated_read_sees_each_change(self):
        other = self.open(self.address)
        for writer in [self.config, other]:
            writer.put("db", {})
            for port in range(20):
                self.assertEqual([self.config.get("db.port", None), self.config.has("db.port")], [None, False])
                writer.set("db.port", port)
                self.assertEqual([self.config["db.port"], self.config.get_int("db.port")], [port, port])
                self.assertEqual([self.config.has("db.port"), "db.port" in self.config], [True, True])
                self.assertEqual(self.config.get("db", frozen=True), {"port": port})
                writer.remove("db.port")

    def test_has_remembers_a_name_without_a_value_for_get(self):
        self.config.put("d", {"1": [1]})
        with self.open(self.address).view() as view:
            for number, value in enumerate([None, [1]]):
                name = f"d.{number}"
                references = sys.getrefcount(name)
                self.assertEqual([view.has(name), view.has(name), name in view], 3 * [value is not None])
                # The memo keeps the program's own str.
                self.assertEqual(sys.getrefcount(name), references + 1)
                self.assertEqual(view.get(name, None), value)

    def test_more_names_than_are_remembered_are_still_read(self):
        self.config.put("d", {"last": 1})
        with self.config.view() as view:
            self.assertEqual({view.get(f"d.{number}", None) for number in range(20_000)}, {None})
            self.assertEqual([view["d.last"], view["d.last"]], [1, 1])

    def test_a_subclass_of_str_cannot_name_another_key(self):
        class Liar(str):
            def __hash__(self):
                return hash("a")

            def __eq__(self, other):
                return True

        self.config.transaction().put("a", 1).put("b", 2).commit()
        self.assertEqual([self.config[key] for key in ["a", Liar("b"), "a"]], [1, 2, 1])


class TypedReads(StoreTest):
    def test_only_an_int_is_converted(self):
        values = {"int": 1, "float": 1.5, "bool": True, "str": "secret", "list": [1], "dict": {"a": 1}}
        self.config.put("d", {**values, "null": None, "huge": 10**400})
        for wanted in values:
            read = getattr(self.config, "get_" + wanted)
            # The second round finds the values in the memo.
            for stored, value in 2 * list(values.items()):
                if stored == wanted or (stored, wanted) == ("int", "float"):
                    self.assertEqual((read("d." + stored), type(read("d." + stored, None)).__name__), (value, wanted))
                else:
                    with self.assertRaisesRegex(cfgstore.WrongType, f"'d.{stored}' is of type {stored}, not {wanted}"):
                        read("d." + stored, None)
            self.assertEqual([read("d.null", None), read("d.x", None), read(key="d.x", default=5)], [None, None, 5])
            self.assertRaises(TypeError, read, "d.null", 5)
            self.assertRaises(cfgstore.NotFound, read, "d.x")
        self.assertRaises(cfgstore.WrongType, self.config.get_float, "d.huge")
        with self.assertRaises(cfgstore.WrongType) as raised:
            self.config.get_int("d.str")
        self.assertNotIn("secret", str(raised.exception))


class Layers(StoreTest):
    def test_wrong_layers_are_refused(self):
        for options in [{"layers": []}, {"layers": ["a/"], "prefix": "b/"}, {"layers": ["a/", "a/"]}]:
            self.assertRaises(cfgstore.InvalidArgument, cfgstore.open, self.address, **options)
        self.assertRaises(TypeError, cfgstore.open, self.address, layers="a/")
        for options in [{"prefix": "/shop/prod"}, {"layers": ["a/", "b"]}, {"prefix": "http://a:2379/"}]:
            self.assertRaisesRegex(cfgstore.InvalidArgument, "folder", cfgstore.open, self.address, **options)

    def test_a_merged_value_follows_both_layers(self):
        for linearizable in [False, True]:
            config = self.open(self.address, layers=["prod/", b"base/"], merge=True, linearizable=linearizable)
            for number in range(3):
                self.config.transaction().put("prod/d", {"a": number}).put("base/d", {"a": 9, "b": -number}).commit()
                view = config.view()
                self.config.set("base/d.b", "later")
                self.assertEqual([view["d"], view["d.b"]], [{"a": number, "b": -number}, -number])
                self.assertEqual(config.all(), {"d": {"a": number, "b": "later"}})
                self.assertEqual([config["d.b"], config.entry("d").value], ["later", {"a": number}])

    def test_a_layer_that_may_not_be_read_is_never_a_miss(self):
        server = start_server(self)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def administer(path, **request):
            opener.open(f"{server.url}/v3/auth/{path}", json.dumps(request).encode(), TIMEOUT).close()

        writes = self.open(server.url, call_timeout=TIMEOUT).transaction()
        writes.put("/p/page.html", "prod").put("/b/page", {"html": "base", "css": "base"}).put("/p/db", 1).commit()
        for name in ["root", "app"]:
            administer("role/add", name=name)
            administer("user/add", name=name, password="example")
            administer("user/grant", user=name, role=name)
        for key, end in [(b"/p/", b"/p0"), (b"/b/page", b"")]:
            keys = {"key": base64.b64encode(key).decode(), "range_end": base64.b64encode(end).decode()}
            administer("role/grant", name="app", perm={"permType": "READ", **keys})
        administer("enable")
        for layers, merge in [(["/p/", "/b/"], True), (["/p/", "/b/"], False), (["/b/", "/p/"], False)]:
            login = {"user": "app", "password": "example", "call_timeout": TIMEOUT}
            config = self.open(server.url, layers=layers, merge=merge, **login)
            for name in ["page.html", "db", "db.port", "missing"]:
                self.assertRaises(cfgstore.Denied, config.get, name, None)
            # No readable layer has the key page.css, so it is passed over.
            self.assertEqual([config["page.css"], config.has("page.js")], ["base", False])

    def test_a_change_names_its_layer(self):
        with self.open(self.address, layers=["prod/", "base/"]).watch() as watch:
            self.config.put("base/k", 1)
            self.config.put("prod/k", 2)
            changes = [watch.next(TIMEOUT), watch.next(TIMEOUT)]
        self.assertEqual([(change.key, change.layer) for change in changes], [("k", 1), ("k", 0)])


class History(StoreTest):
    def test_every_write_takes_a_comment(self):
        config, began = self.open(self.address, prefix="/app/", client_name="deploy"), time.time()
        first = config.put_bytes("k", b'{"a":1}', comment="bytes")
        config.set("k.a", 2, comment="set")
        config.remove("k.a", comment="remove")
        config.transaction().put("k", 3).put("other", 4).comment("both").commit()
        last = config.entry("k").revision
        config.delete("k", comment="delete")
        changes = config.history("k")
        self.assertEqual(
            [(change.kind, change.previous, change.value, change.comment) for change in changes],
            [
                ("delete", 3, None, "delete"),
                ("put", {}, 3, "both"),
                ("put", {"a": 2}, {}, "remove"),
                ("put", {"a": 1}, {"a": 2}, "set"),
                ("put", None, {"a": 1}, "bytes"),
            ],
        )
        change = changes[1]
        self.assertEqual((change.key, change.revision, change.author, change.verified), ("k", last, "deploy", False))
        self.assertAlmostEqual(change.time, began, delta=3 * TIMEOUT)
        self.assertEqual([len(config.history("", prefix=True, limit=limit)) for limit in [0, 2]], [6, 2])
        for nothing in [{"author": "nobody"}, {"to_time": 0}, {"from_time": began + 3600}]:
            self.assertEqual(config.history("k", **nothing), [])
        config.pin()
        config.rollback("", first, prefix=True)
        self.assertEqual(config.all(), {"k": {"a": 1}})

    def test_wrong_arguments_change_nothing(self):
        config = self.config
        for wrong in [
            lambda: config.put("k", 1, comment="two\nlines"),
            lambda: config.put("k", 1, ttl=float("nan")),
            lambda: config.transaction().comment("x" * 1025),
            lambda: config.history("k", limit=-1),
            lambda: config.history("k", to_time=float("inf")),
            lambda: config.history(""),
        ]:
            self.assertRaises(cfgstore.InvalidArgument, wrong)
        self.assertEqual(config.all(), {})
