"""Tests the comparisons themselves: they accept additions and widened signatures, and notice every loss."""

import unittest

from compat.facts import missing
from compat.observe import SURFACE, lines_of, lost_facts
from compat.stored import differences
from compat.workspace import Workspace
from harness import Case


def php(requires, returns, *parameters):
    head = f"function C::f requires {requires} returns {returns}"
    return [head, *(f"parameter C::f #{index} {text}" for index, text in enumerate(parameters))]


def python(requires, *parameters):
    return [f"function f requires {requires}", *(f"parameter f {text}" for text in parameters)]


PHP = php(1, "int", "string $key", "?int $limit = 5")
PYTHON = python(1, "#0 key", "#1 limit=5", "keyword wait=0.0")
C = ["function f(char *, size_t) returns int"]

WIDENED = [
    (PHP, php(1, "int", "string $key", "?int $limit = 5", "bool $more = false")),
    (PHP, php(0, "int", 'string $key = ""', "?int $limit = 5")),
    (PHP, php(1, "int", "array|string $key", "int|float|null $limit = 5")),
    (PHP, php(1, "int", "mixed $key", " $limit = 5")),
    (php(0, "int", "int $default"), php(0, "?int", "?int $default")),
    (php(0, "void"), php(0, "int")),
    (php(1, "int", "A $a"), [*php(1, "int", "I $a"), "class A is a I"]),
    (["property protected C::$a int"], ["property C::$a int"]),
    (PYTHON, python(1, "#0 key", "#1 limit=5", "keyword more=False", "keyword wait=0.0")),
    (PYTHON, python(0, "#0 key=''", "#1 limit=5", "#2 wait=0.0")),
    (python(1, "#0-only key"), python(1, "#0 name")),
    (C, ["function f(const char *, size_t) returns int"]),
]

NARROWED = [
    (PHP, php(2, "int", "string $key", "?int $limit")),
    (PHP, php(1, "int", "string $key")),
    (PHP, php(1, "int", "string $key", "int $limit = 5")),
    (PHP, php(1, "int", "string $key", "?int $limit = 6")),
    (PHP, php(1, "int", "string $name", "?int $limit = 5")),
    (PHP, php(1, "int", "string $key", "bool $more = false", "?int $limit = 5")),
    (PHP, php(1, "?int", "string $key", "?int $limit = 5")),
    (PHP, php(1, "?int", "string $key", "?int $limit = 5", "?int $more = null")),
    (PHP, php(1, "void", "string $key", "?int $limit = 5")),
    (php(1, "int", "mixed $value"), php(1, "int", "array|string $value")),
    (php(1, "int", "bool $value"), php(1, "int", "false $value")),
    (php(0, "int", "mixed $default"), php(0, "int", "mixed $default = null")),
    (["property C::$a int"], ["property protected C::$a int"]),
    (php(1, "int", "I $a"), [*php(1, "int", "A $a"), "class A is a I"]),
    (["property C::$a int"], ["property C::$a ?int"]),
    (PYTHON, python(2, "#0 key", "#1 limit=5", "keyword wait=0.0", "keyword more")),
    (PYTHON, python(1, "#0 key", "keyword limit=5", "keyword wait=0.0")),
    (PYTHON, python(1, "#0-only key", "#1 limit=5", "keyword wait=0.0")),
    (PYTHON, python(1, "#0 name", "#1 limit=5", "keyword wait=0.0")),
    (PYTHON, python(1, "#0 key", "#1 limit=5", "keyword wait=1.0")),
    (PYTHON, python(1, "#0 key", "#1 limit=5")),
    (C, ["function f(char *, size_t, int) returns int"]),
    (C, ["function f(char *, int) returns int"]),
    (C, ["function f(char *, size_t) returns void"]),
    (["function f(const char *) returns int"], ["function f(char *) returns int"]),
    (["cfgctl --timeout defaults to 5"], ["cfgctl --timeout defaults to 4"]),
    (["metric of a member: m gauge"], ["metric of a member: m histogram"]),
]


class Surface(Case):
    def test_a_signature_may_widen(self):
        for old, new in WIDENED:
            self.assertEqual(missing(old, set(new)), [], new)

    def test_nothing_may_narrow(self):
        for old, new in NARROWED:
            self.assertNotEqual(missing(old, set(new)), [], new)

    def test_the_loss_of_each_frozen_fact_is_noticed_and_an_addition_is_not(self):
        paths = list(SURFACE.glob("*/*.txt"))
        self.assertTrue(paths)
        for path in paths:
            frozen = lines_of(path)
            self.assertEqual(missing(frozen, {*frozen, "class Added"}), [], path)
            for removed in (frozen[0::2], frozen[1::2]):
                self.assertEqual(missing(frozen, set(frozen) - set(removed)), removed, path)

    def test_an_unlisted_option_counts_only_if_the_program_takes_it_in_the_same_form(self):
        taken = ["cfgctl get --prefix", "cfgctl get --limit VALUE", "cfgstored --max-wals VALUE"]
        lost = [
            "cfgctl get --prefix VALUE",
            "cfgctl get --limit",
            "cfgctl get --absent",
            "cfgctl absent --json",
            "cfgstored --absent VALUE",
        ]
        self.assertEqual(lost_facts(Workspace(self.world), taken + lost, set()), lost)


class StoredData(unittest.TestCase):
    CONTENT = {"keys": [{"key": "a"}, {"key": "b"}], "users": {"root": {}}}

    def test_a_field_may_be_added(self):
        found = {"keys": [{"key": "a", "more": 1}, {"key": "b"}], "users": {"root": {"more": 1}}, "more": 1}
        self.assertEqual(list(differences(self.CONTENT, found)), [])

    def test_data_may_not_be_lost_changed_or_invented(self):
        for change in (
            {"keys": [{"key": "a"}]},
            {"keys": [{"key": "a"}, {}]},
            {"keys": [{"key": "a"}, {"key": "c"}]},
            {"keys": [{"key": "a"}, {"key": "b"}, {"key": "c"}]},
            {"users": {}},
            {"users": {"root": {}, "guest": {}}},
        ):
            self.assertEqual(len(list(differences(self.CONTENT, {**self.CONTENT, **change}))), 1, change)
