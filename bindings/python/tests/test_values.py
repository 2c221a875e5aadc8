"""JSON in and out, and what is not JSON."""

import base64
import collections
import enum
import http
import json
import os

import cfgstore
from .support import StoreTest, in_child


class Values(StoreTest):
    def test_json_round_trips(self):
        for value in [
            {"host": "db1", "ports": [1, 2.5, None, True, {}]}, [], "text", "", "ü\u2028\0", 0, -1.5, 2**80, None, False,
        ]:
            self.config.put("k", value)
            self.assertEqual(self.config.get("k"), value)
            self.assertIs(type(self.config.get("k")), type(value))

    def test_json_is_what_other_languages_write(self):
        self.config.put("k", {"a": ["ü", 1]})
        self.assertEqual(self.config.get_bytes("k"), '{"a":["ü",1]}'.encode())

    def test_the_text_is_that_of_the_module_json(self):
        moved = collections.OrderedDict(a=1, b=2)
        moved.move_to_end("a")
        colour = enum.Enum("Colour", {"RED": "red"}, type=str).RED
        keys = {None: 1, True: 2, 3: 3, 4.5: 4, 2**70: 5, http.HTTPStatus.OK: 6, colour: 7}
        scalars = ["".join(map(chr, range(300))), 1e100, 1e-7, -0.0, -2**63, 2**63, http.HTTPStatus.OK, colour]
        shared = [moved, keys, scalars, (), collections.namedtuple("Pair", "a b")(1, [])]
        # The second value is long enough for its repeats to be copied.
        for value in shared, [[shared, number, shared] for number in range(200)]:
            self.config.put("k", value)
            text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
            self.assertEqual(self.config.get_bytes("k"), text.encode())

    def test_a_deep_text_is_read_as_the_module_json_reads_it(self):
        level = '[ {"a" : 1, "]\\"" : [-1.5e3, true, null, "\\u00fc{", {}, []], "a": 2, "z":\n'
        text = level * 30 + "0" + "} , 7]" * 30
        self.config.put_bytes("k", text.encode())
        self.assertEqual(repr(self.config.get("k")), repr(json.loads(text)))
        self.config.put_bytes("k", text[:-1].encode())
        self.assertEqual(self.config.get("k"), text[:-1])

    def test_what_is_not_json_comes_back_as_it_is(self):
        for raw, value in [
            (b"plain text", "plain text"), (b"", ""), (b"{broken", "{broken"), ("ü".encode(), "ü"), (b"NaN", "NaN"),
            (b"[Infinity]", "[Infinity]"), (b"\xff\x00", b"\xff\x00"), (b"1" * 5000, None),
        ]:
            self.config.put_bytes("k", raw)
            self.assertEqual(self.config.get_bytes("k"), raw)
            if value is not None:
                self.assertEqual(self.config.get("k"), value)

    def test_bytes_round_trip(self):
        for raw in [b"", b"\0\xff", bytearray(b"x"), bytes(1_000_000)]:
            self.config.put_bytes("k", raw)
            self.assertEqual(self.config.get_bytes("k"), bytes(raw))

    def test_values_without_a_json_form_are_rejected(self):
        loop = []
        loop.append(loop)
        for value in [object(), {1, 2}, float("nan"), float("inf"), loop, b"bytes", "\ud800", {(1, 2): 3}]:
            with self.assertRaises(cfgstore.InvalidArgument) as raised:
                self.config.put("k", value)
            self.assertIsNotNone(raised.exception.__cause__)
            self.assertIn("JSON", str(raised.exception))
        with self.assertRaisesRegex(cfgstore.InvalidArgument, "put_bytes"):
            self.config.put("k", b"bytes")
        self.assertFalse(self.config.has("k"))

    def test_nesting_too_deep_for_python_is_reported(self):
        self.config.put_bytes("deep", b"[" * 200_000 + b"]" * 200_000)
        with self.assertRaisesRegex(cfgstore.TooLarge, "get_bytes"):
            self.config.get("deep")
        self.assertEqual(len(self.config.get_bytes("deep")), 400_000)

    def test_a_value_over_the_servers_limit(self):
        with self.assertRaises(cfgstore.TooLarge) as raised:
            self.config.put_bytes("k", bytes(2 * 1024 * 1024))
        self.assertFalse(raised.exception.maybe_committed)
        self.assertFalse(self.config.has("k"))


class Sealed(StoreTest):
    """Only a client with the right key can read a sealed value."""

    def keyring(self, name, key, **more):
        variable = "PYTHON_KEYRING_" + name
        os.environ[variable] = json.dumps(
            {"primary": name, "patterns": ["secret/*"], "keys": {name: base64.b64encode(key).decode()}, **more}
        )
        self.addCleanup(os.environ.pop, variable)
        return "env:" + variable

    def test_a_sealed_value_needs_its_key(self):
        sealing = self.open(self.address, keyring=self.keyring("one", b"1" * 32))
        sealing.put("secret/a", {"password": "open sesame"})
        sealing.put("clear", "open sesame")
        self.assertEqual(sealing.get("secret/a"), {"password": "open sesame"})
        # The server stores only the envelope.
        stored = self.config.get_bytes("secret/a")
        self.assertTrue(stored.startswith(b'{"$sealed":"v1.one.'), stored)
        self.assertNotIn(b"sesame", stored)
        self.assertEqual(self.config.get("clear"), "open sesame")

        other = self.open(self.address, keyring=self.keyring("two", b"2" * 32))
        for read in other.get, other.get_bytes:
            with self.assertRaisesRegex(cfgstore.Sealed, "secret/a") as raised:
                read("secret/a")
            self.assertFalse(raised.exception.retryable)
        self.assertEqual(other.get("clear"), "open sesame")

    def test_reads_from_the_mirror_apply_the_keyring(self):
        strict = self.open(self.address, prefix="secret/", keyring=self.keyring("one", b"1" * 32, require_sealed=True))
        strict.put("a", [1])
        self.assertEqual((strict.all(), strict.get("a", frozen=True)), ({"a": [1]}, (1,)))
        self.assertEqual(in_child(lambda: self.assertEqual(strict["a"], [1])), "")
        self.assertRaises(cfgstore.Sealed, self.config.put, "secret/a", "forged")
        self.config.delete("secret/a")
        self.config.put("secret/a", "forged")
        strict.sync()
        for read in strict.get, strict.get_bytes, strict.entry, strict.all:
            self.assertRaises(cfgstore.Sealed, read, "a")

    def test_paths_and_merges_open_sealed_values_and_keep_no_plaintext(self):
        keyring = self.keyring("one", b"1" * 32)
        self.open(self.address, keyring=keyring).put("secret/base/db", {"password": "open sesame", "port": 1})
        options = {"layers": ["prod/", "secret/base/"], "merge": True}
        layered = self.open(self.address, keyring=keyring, **options)
        layered.put("db", {"port": 2})
        self.assertEqual(layered.tree(), {"db": {"password": "open sesame", "port": 2}})
        self.open(self.address, keyring=keyring).set("secret/base/db.password", "new sesame")
        self.assertNotIn(b"sesame", self.config.get_bytes("secret/base/db"))
        for reader in layered, layered.view():
            self.assertEqual(reader["db.password"], "new sesame")
            self.assertIsNot(reader["db.password"], reader["db.password"])
        other = self.open(self.address, keyring=self.keyring("two", b"2" * 32), **options)
        for read in other.get, other.has, other.all, other.tree:
            self.assertRaises(cfgstore.Sealed, read, "db")
        self.assertRaises(cfgstore.Sealed, other.get, "db.port", None)

    def test_the_first_layer_that_has_the_value_decides(self):
        self.config.put("base/db.host", "base")
        self.config.put("base/db/port", 1)
        for options in {}, {"merge": True}, {"linearizable": True}:
            reader = self.open(self.address, layers=["prod/", "base/"], **options)
            self.config.delete("prod/db")
            reader.sync()
            self.assertEqual(reader["db.host"], "base")
            revision = self.config.put("prod/db", {"host": "prod", "port": 2, "a.b": 3})
            reader.sync()
            self.assertEqual([reader["db.host"], reader.get_bytes("db.host"), reader["db.a.b"]], ["prod", b'"prod"', 3])
            self.assertEqual(reader.all("db."), {"db.host": "prod"})
            self.assertEqual(reader.tree()["db"]["port"], 2)
            entry = reader.entry("db.host")
            self.assertEqual((entry.key, entry.value, entry.revision), ("db.host", "prod", revision))

    def test_a_field_needs_a_keyring(self) -> None:
        self.config.put("sealed/db", {"$sealed": "v1.k.AAAA.AAAA"})
        self.config.put("plain/db", {"port": 1})
        for merge in False, True:
            reader = self.open(self.address, layers=["sealed/", "plain/"], merge=merge)
            for read in reader.get, reader.has, reader.get_int, reader.view().get:
                self.assertRaises(cfgstore.Sealed, read, "db.port")
            self.assertRaises(cfgstore.Sealed, reader.get_str, "db", "")
            for read in reader.get, reader.entry, reader.all, reader.tree:
                self.assertRaises(cfgstore.Sealed, read, "db")
            self.assertTrue(reader.has("db") and reader.has("db", exact=True))
            self.assertIn(b"$sealed", reader.get_bytes("db"))
        self.assertEqual(list(self.open(self.address, keyring="")["sealed/db"]), ["$sealed"])

    def test_a_client_that_cannot_seal_does_not_write_plaintext(self):
        broken = self.open(self.address, keyring="env:PYTHON_KEYRING_ABSENT")
        with self.assertRaisesRegex(cfgstore.Sealed, "PYTHON_KEYRING_ABSENT") as raised:
            broken.put("secret/a", 1)
        self.assertFalse(raised.exception.maybe_committed)
        self.assertFalse(self.config.has("secret/a"))
