"""Random flags and contexts, with every operator and mixed types."""

import random

VARIANTS = ["on", "off", "true", "false", "0", "1", "2", "1.0", "0.5", "a"]
TEXTS = [
    "",
    "a",
    "on",
    "off",
    "DE",
    "ab",
    "Zürich 🌍",
    "0",
    "1",
    "2",
    " 7 ",
    "1.5",
    "1e3",
    "-1",
    "inf",
    "nan",
    "null",
    "1,2",
]
NUMBERS = [
    0,
    1,
    2,
    3,
    -1,
    -7,
    18,
    100,
    65_536,
    2**31,
    0.0,
    1.0,
    0.5,
    -2.5,
    0.1,
    0.1 + 0.2,
    1e-7,
    123456.789,
    1e21,
    1e300,
]
VERSIONS = [
    "1",
    "v1.2",
    "V2",
    "1.2.3",
    "1.10.0",
    "1.2.3-beta",
    "1.2.3-beta.11",
    "1.2.3-2",
    "1.2-a+b",
    "1.2.3+7",
    "01.2",
    "1.2.3.4",
    1,
    1.2,
]
COMPARISONS = ["==", "!=", "===", "!==", "<", "<=", ">", ">="]


class Case:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.name = self.pick(["checkout", "f", "größe/neu.v2"]) + str(seed % 100)
        self.user = self.pick([None, "", *(f"user-{self.random.randrange(10**6)}" for _ in range(8))])
        attributes = {
            **{name: self.scalar() for name in "abc"},
            "text": self.pick(TEXTS),
            "number": self.pick(NUMBERS),
            "version": self.pick(VERSIONS),
            "list": [self.scalar() for _ in range(self.random.randrange(4))],
            "user": {"plan": self.pick(TEXTS), "tags": [self.scalar(), {"id": self.scalar()}]},
        }
        self.attributes = {name: value for name, value in attributes.items() if self.random.random() < 0.9}
        # flagd compares lists and objects by their identity, which ours lack. So a rule names each at most once.
        self.unused = ["list", "user"]
        self.is_hashed = False
        self.definition = {
            "state": "ENABLED" if self.random.random() < 0.98 else "DISABLED",
            "variants": {name: f"value {name}" for name in VARIANTS},
            "defaultVariant": self.pick(["off"] * 8 + [None, "", True, "none"]),
            "targeting": self.pick([self.choice] * 6 + [self.revealed] * 6 + [self.operation] * 6 + [lambda _: {}])(3),
        }

    def scalar(self):
        return self.pick(self.pick([TEXTS, TEXTS, NUMBERS, NUMBERS, [True, False, None]]))

    def path(self):
        if self.unused and not self.is_hashed and self.random.random() < 0.15:
            return self.unused.pop(self.random.randrange(len(self.unused)))
        nested = [
            "user.plan",
            "user.tags.0",
            "user.tags.1.id",
            "user.none",
            "list.0",
            "list.01",
            "list.length",
            "text.length",
        ]
        return self.pick(["a", "b", "c", "text", "number", "none", "targetingKey", "$flagd.flagKey", self.pick(nested)])

    def many(self, depth, least, most):
        return [self.value(depth) for _ in range(self.random.randint(least, most))]

    def value(self, depth):
        kind = self.random.random()
        if depth > 0 and kind < 0.4:
            return self.operation(depth - 1) if kind < 0.35 else self.many(depth - 1, 0, 3)
        if kind < 0.7:
            return {"var": self.pick([lambda: self.path(), lambda: [self.path(), self.scalar()]])()}
        return self.scalar()

    def choice(self, depth):
        return {
            "if": [
                self.operation(depth),
                self.pick(VARIANTS),
                self.operation(depth - 1),
                "a",
                self.fractional(depth - 1),
            ]
        }

    def revealed(self, depth):
        """Hashes a result, so that the variant depends on its exact type and value."""
        self.is_hashed = True
        return {"fractional": [{"or": [self.operation(depth), "empty"]}, *([name] for name in VARIANTS)]}

    def fractional(self, depth):
        weights = [0, 1, 10, 25, 50, 50, 90, 1000, 10**6, -5, 2**30, 0.5, {"var": "number"}, {"-": [100, {"var": "a"}]}]
        fractions = [
            [self.pick(VARIANTS), self.pick(weights)][: self.pick([1, 2, 2, 2])] for _ in range(self.pick([1, 2, 3]))
        ]
        # We refuse to hash an object.
        outer, self.is_hashed = self.is_hashed, True
        first = self.many(min(depth, 1), 0, 1)
        self.is_hashed = outer
        return {"fractional": first + fractions}

    def operation(self, depth):
        version = self.pick([{"var": "version"}, self.pick(VERSIONS), self.scalar()])
        paths = [self.pick(["a", "b", "text", "none", "user.plan", "list.0"]) for _ in range(self.random.randrange(4))]
        return self.pick(
            [
                lambda: {self.pick(COMPARISONS): self.many(depth, 2, 2)},
                lambda: {self.pick(COMPARISONS): self.many(depth, 0, 3)},
                lambda: {self.pick(["!", "!!"]): self.many(depth, 1, 1)},
                lambda: {self.pick(["and", "or", "if", "?:"]): self.many(depth, 0, 5)},
                lambda: {
                    "in": [self.value(depth), self.pick([self.value, lambda depth: self.many(depth, 0, 6)])(depth)]
                },
                lambda: {self.pick(["+", "*"]): self.many(depth, 0, 3)},
                # Without arguments, flagd gives one NaN object, which Python then finds in a list by its identity.
                lambda: {self.pick(["min", "max"]): self.many(depth, 1, 3)},
                lambda: {self.pick(["-", "/", "%"]): self.many(depth, 1, 2)},
                lambda: {self.pick(["cat", "merge"]): self.many(depth, 0, 3)},
                lambda: {"substr": self.many(depth, 1, 3)},
                lambda: {self.pick(["starts_with", "ends_with"]): self.many(depth, 2, self.pick([2, 2, 3]))},
                lambda: {
                    "sem_ver": [
                        version,
                        self.pick(["=", "!=", "<", "<=", ">", ">=", "^", "~", "=="]),
                        self.pick(VERSIONS),
                    ]
                },
                lambda: self.pick(
                    [{"missing": paths}, {"missing": [paths]}, {"missing_some": [self.pick([0, 1, 2]), paths]}]
                ),
                lambda: {self.pick("<>"): [{"var": "$flagd.timestamp"}, self.pick([1_700_000_000, 4_000_000_000])]},
                lambda: self.fractional(depth),
            ]
        )()
