"""A small model of what names mean: keys, fields, members with dots and layers. It shares no code with the clients."""

import copy
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

# Stands for a missing value, since None is JSON's null. It survives a deep copy.
MISSING: Any = ...


class Refused(Exception):
    """The argument is the kind of the error."""


def members(value: Any) -> dict[str, Any]:
    if isinstance(value, list):
        return {str(index): item for index, item in enumerate(value)}
    return value if isinstance(value, dict) else {}


def is_document(value: Any) -> bool:
    return isinstance(value, dict | list)


def routes(value: Any, parts: list[str]) -> Iterator[tuple[list[str], list[str]]]:
    """Yields each way into a value as its members and the unused parts. The nested reading comes first."""
    yield [], parts
    for count in range(1, len(parts) + 1):
        name = ".".join(parts[:count])
        if name in members(value):
            for inner, rest in routes(members(value)[name], parts[count:]):
                yield [name, *inner], rest


def spelling(value: Any, parts: list[str]) -> list[str]:
    used, rest = min(routes(value, parts), key=lambda route: len(route[1]))
    return used + rest


def at(value: Any, names: list[str]) -> Any:
    for name in names:
        value = members(value).get(name, MISSING)
    return value


def edited(value: Any, names: list[str], new: Any) -> Any:
    """Returns a copy with another value at a place, or without that place if `new` is MISSING."""
    if not names:
        return new
    name, *rest = names
    if value is MISSING and name != "0":
        value = {}
    is_beyond_list = isinstance(value, list) and name not in [*members(value), str(len(value))]
    if not is_document(value) or (is_beyond_list and value):
        raise Refused("InvalidArgument")
    result = members(value) | {name: edited(members(value).get(name, MISSING), rest, new)}
    result = {name: member for name, member in result.items() if member is not MISSING}
    return list(result.values()) if isinstance(value, list) and not is_beyond_list else result


def merged(values: list[Any]) -> Any:
    """Applies each value to the next as a merge patch."""
    patch, *later = values
    if not later or not isinstance(patch, dict):
        return patch
    target = merged(later)
    result = dict(target) if isinstance(target, dict) else {}
    for name, member in patch.items():
        result[name] = merged([member, result.get(name)])
        if member is None:
            del result[name]
    return result


@dataclass(frozen=True)
class Place:
    key: str
    parts: tuple[str, ...] = ()
    is_folder: bool = False

    def names_in(self, document: Any) -> list[str]:
        return list(self.parts) if self.is_folder else spelling(document, list(self.parts))

    def value_in(self, document: Any) -> Any:
        return at(document, self.names_in(document))

    def is_cut_off_by(self, patch: Any, target: Any) -> bool:
        """A merge combines only objects. Wherever else the patch has a value, that replaces the target's."""
        names = self.names_in(target)
        parents = [(at(patch, names[:depth]), at(target, names[:depth])) for depth in range(len(names))]
        return any(new is not MISSING and not (isinstance(new, dict) and isinstance(old, dict)) for new, old in parents)


def places(name: str, separator: str = ".") -> list[Place]:
    parts = name.split(separator)
    splits = range(len(parts), 0, -1)
    return [Place(separator.join(parts[:count]), tuple(parts[count:]), separator == "/") for count in splits]


def longest(layer: dict[str, Any], candidates: list[Place]) -> Place | None:
    return next((place for place in candidates if place.key in layer), None)


@dataclass
class Client:
    """Reads `layers`, and writes the first. Each maps its keys to their values."""

    layers: list[dict[str, Any]]
    merges: bool = False

    def sources(self, candidates: list[Place]) -> list[tuple[int, Place, Any]]:
        """Returns the layers that make up a value, each with the place and the value that it has."""
        found = []
        for index, layer in enumerate(self.layers):
            place = longest(layer, candidates)
            if place is None or (value := place.value_in(layer[place.key])) is MISSING:
                continue
            above = [earlier[place.key] for earlier in self.layers[:index] if place.key in earlier]
            if place.parts and any(not self.merges or place.is_cut_off_by(patch, layer[place.key]) for patch in above):
                continue
            found.append((index, place, value))
            if not self.merges or not isinstance(value, dict):
                break
        return found

    def value(self, candidates: list[Place]) -> Any:
        found = self.sources(candidates)
        if not found:
            return MISSING
        index, place, value = found[0]
        is_patch = self.merges and place.parts and any(place.key in later for later in self.layers[index + 1 :])
        if is_patch and value is None:
            return MISSING
        values = [value for _, _, value in found]
        return merged([value, {}] if is_patch and len(values) == 1 else values)

    def get(self, name: str) -> Any:
        return self.value(places(name))

    def own(self, name: str) -> Any:
        return Client(self.layers[:1]).get(name)

    def own_key(self, name: str) -> str | None:
        """Returns the key of the first layer that is the name or its document."""
        place = longest(self.layers[0], places(name))
        if place is None or (place.parts and not is_document(self.layers[0][place.key])):
            return None
        return place.key

    def keys(self) -> list[str]:
        return sorted({key for layer in self.layers for key in layer})

    def all(self) -> dict[str, Any]:
        return {key: value for key in self.keys() if (value := self.get(key)) is not MISSING}

    def tree(self) -> dict[str, Any]:
        root: dict[str, Any] = {}
        for key in self.keys():
            candidates = places(key) + places(key, "/")[1:]
            found = self.sources(candidates)
            is_in_folder_already = len(found) == 1 and found[0][1].is_folder
            if is_in_folder_already or (value := self.value(candidates)) is MISSING:
                continue
            *folders, last = key.split("/")
            node = root
            for name in folders:
                inner = node.get(name, {})
                node[name] = dict(members(inner)) if is_document(inner) else {"": inner}
                node = node[name]
            node[last] = value
        return root

    def field(self, name: str) -> Place | None:
        """Returns the field that a write of the name changes, or None if the name is a key."""
        candidates = places(name)
        start = longest(self.layers[0], candidates)
        if start and self.own_key(name):
            return start if start.parts else None
        deciding = [place for _, place, _ in self.sources(candidates)[:1] if self.get(name) is not MISSING]
        for layer in self.layers[1:]:
            place = longest(layer, candidates)
            if place is None or not place.parts or not is_document(layer[place.key]):
                continue
            if deciding in ([], [place]) and (start is None or len(start.key) < len(place.key)):
                return place
        return None

    def document(self, key: str) -> Any:
        versions = [layer[key] for layer in self.layers if key in layer]
        return merged(versions if self.merges else versions[:1])

    def plan(self, call: str, name: str, value: Any = MISSING) -> tuple[str, Place | None] | None:
        """Returns the key that a write changes, and the field in it. None means that it has nothing to do."""
        field = self.field(name)
        is_present = self.own(name) is not MISSING
        is_inherited = not is_present and self.get(name) is not MISSING
        if field is None:
            if call == "remove" and not is_present:
                raise Refused("NotFound")
            if call == "set" and "." in name and not is_present and not self.inherits_key(name):
                raise Refused("InvalidArgument" if longest(self.layers[0], places(name)) else "NotFound")
            return name, None

        if call in ("put_text", "put_ttl"):
            raise Refused("InvalidArgument")
        if value is MISSING and not is_present:
            if is_inherited or call == "remove":
                raise Refused("InvalidArgument" if is_inherited else "NotFound")
            return None
        is_unclear = call == "put" and not is_present and not is_inherited
        if is_unclear or (field.key not in self.layers[0] and not self.merges):
            raise Refused("InvalidArgument")
        return field.key, field

    def inherits_key(self, name: str) -> bool:
        return any(not place.parts for _, place, _ in self.sources(places(name))[:1])

    def write(self, writes: list[tuple[str, str, Any]]) -> dict[str, Any]:
        """Returns the new values of the keys that calls with a name and a value change together."""
        plans = [(plan, value) for call, name, value in writes if (plan := self.plan(call, name, value))]
        paths = [(key, *(field.parts if field else ())) for (key, field), _ in plans]
        for index, path in enumerate(paths):
            if any(other[: len(path)] == path for other in paths[:index] + paths[index + 1 :]):
                raise Refused("InvalidArgument")
        values = {name: value for _, name, value in writes}
        missing_keys = [name for name in values if name not in self.layers[0] and self.field(name) is None]
        for place in (place for name in missing_keys for place in places(name)[1:]):
            if is_document(values.get(place.key)):
                raise Refused("InvalidArgument")

        # Positions in a list refer to the state before, so removals come last, from the end.
        sets = [(plan, value) for plan, value in plans if value is not MISSING]
        removals = sorted((entry for entry in plans if entry[1] is MISSING), key=str, reverse=True)
        after = Client(copy.deepcopy(self.layers), self.merges)
        for (key, field), value in sets + removals:
            is_override = field is not None and field.value_in(self.layers[0].get(key)) is MISSING
            after.layers[0][key] = after.with_field(field, value, is_override) if field else value
        return {key: after.layers[0][key] for (key, _), _ in plans}

    def with_field(self, field: Place, value: Any, is_override: bool) -> Any:
        own = self.layers[0].get(field.key, {})
        if not (is_override and self.merges):
            return edited(own, field.names_in(own), value)
        # A merge replaces a list whole, so the override ends at the first value that is no object.
        whole = self.document(field.key)
        names = field.names_in(whole)
        depth = next((depth for depth in range(len(names)) if not isinstance(at(whole, names[:depth]), dict)), None)
        return edited(own, names[:depth], at(edited(whole, names, value), names[:depth]))
