"""Decides whether the facts of a build cover those of a release. A signature may widen; other facts must be equal."""

import collections
import re

FUNCTION = re.compile(r"function (\S+) requires (\d+)(?: returns (\S*))?")
PHP_PARAMETER = re.compile(r"parameter (\S+) #(\d+) (\S*) \$(\w+)(?: = (.*))?")
PYTHON_PARAMETER = re.compile(r"parameter (\S+) (keyword|#\d+)(-only)? (\w+)(?:=(.*))?")
C_FUNCTION = re.compile(r"function (\w+)\((.*)\) returns (.*)")
EVERY_PHP_TYPE = frozenset({"null", "true", "false", "int", "float", "string", "array", "object", "mixed"})


def php_types(text):
    """Returns the alternatives of a type. A missing type is `mixed`."""
    names = set(text.replace("?", "null|").replace("bool", "true|false").split("|"))
    return EVERY_PHP_TYPE if names & {"", "mixed"} else names


def php_type_includes(new, old, facts):
    names = php_types(new)
    return names == EVERY_PHP_TYPE or all(
        name in names or any(f"class {name} is a {parent}" in facts for parent in names) for name in php_types(old)
    )


def by_function(facts):
    """Groups the facts that make up each signature."""
    groups = collections.defaultdict(list)
    for fact in facts:
        if found := re.match(r"(?:function|parameter) ([^ (]+)", fact):
            groups[found[1]].append(fact)
    return groups


def matches(pattern, facts):
    return [found for fact in facts if (found := pattern.fullmatch(fact))]


def accepted_types(signature):
    return {(found[2], name) for found in matches(PHP_PARAMETER, signature) for name in php_types(found[3])}


def covers_function(old, before, now):
    """A function may require fewer arguments. Its result may gain only a type that a parameter gained too, because
    then only new calls can receive it, as with a default that may now be null."""
    positions = {position for position, _ in accepted_types(before)}
    gained = {name for position, name in accepted_types(now) - accepted_types(before) if position in positions}
    for new in matches(FUNCTION, now):
        had, has = php_types(old[3] or ""), php_types(new[3] or "")
        if int(new[2]) <= int(old[2]) and (old[3] in (None, "", "void") or had <= has <= had | gained):
            return True
    return False


def covers_php_parameter(old, before, now):
    # An optional parameter without a default value differs from every value, so only a required one may gain it.
    was_required = any(int(old[2]) < int(function[2]) for function in matches(FUNCTION, before))
    same = [new for new in matches(PHP_PARAMETER, now) if (new[2], new[4]) == (old[2], old[4])]
    return any(php_type_includes(new[3], old[3], now) and (was_required or new[5] == old[5]) for new in same)


def covers_python_parameter(old, _before, now):
    for new in matches(PYTHON_PARAMETER, now):
        keeps_position = old[2] in ("keyword", new[2])
        keeps_name = old[3] or (new[4] == old[4] and not new[3])
        if keeps_position and keeps_name and old[5] in (None, new[5]):
            return True
    return False


def covers_c_function(old, _before, now):
    """A pointer parameter may become const."""
    for new in matches(C_FUNCTION, now):
        had, has = old[2].split(", "), new[2].split(", ")
        if new[3] == old[3] and len(had) == len(has):
            return all(b == a or (b == f"const {a}" and a.count("*") == 1) for a, b in zip(had, has, strict=True))
    return False


RULES = (
    (FUNCTION, covers_function),
    (PHP_PARAMETER, covers_php_parameter),
    (PYTHON_PARAMETER, covers_python_parameter),
    (C_FUNCTION, covers_c_function),
)


def missing(frozen, observed):
    """Returns the frozen facts that the observed ones do not cover."""
    before, now = by_function(frozen), by_function(observed)
    parents = [fact for fact in observed if " is a " in fact]

    def is_widened(fact):
        if fact.startswith("property protected "):
            return fact.replace(" protected", "", 1) in observed
        for pattern, covers in RULES:
            if old := pattern.fullmatch(fact):
                return covers(old, before[old[1]], now[old[1]] + parents)
        return False

    return [fact for fact in frozen if fact not in observed and not is_widened(fact)]
