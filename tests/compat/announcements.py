"""Compares what a build has lost with what the changelog announces. README.md has the rules."""

import dataclasses
import re

from compat.names import is_shown, name_of, words

COLUMNS = ["change", "who is affected", "how you notice", "what to do"]
LISTED_NAME = re.compile(r"\*\*`([^`]+)`\*\*")


@dataclasses.dataclass
class Loss:
    fact: str
    # The fact's own name comes first. The others are the classes or commands with which it has gone.
    names: list
    is_shown: bool

    def is_named_by(self, text):
        """The end of a name is enough, so that one entry covers a method in all classes that have it."""
        end = words(text)
        return any(name[-len(end) :] == end for name in self.names)


def with_wholes(name):
    return [name[:length] for length in range(len(name), 0, -1)]


def losses(lost, observed, commands, shown):
    """Describes the lost facts of one part of the surface. `shown` has the words of the release's manual."""
    remaining = {whole for fact in observed for whole in with_wholes(name_of(fact, commands) or ())}
    failed_runs = tuple(fact.split(": exits with")[0] + ": " for fact in lost if ": exits with" in fact)
    for fact in lost:
        if fact.startswith(failed_runs) and ": exits with" not in fact:
            continue  # A command that fails also loses its output.
        name = name_of(fact, commands)
        if name is None:
            yield Loss(fact, [words(fact.split(": ")[0])], is_shown=True)
        else:
            gone = [whole for whole in with_wholes(name)[1:] if whole not in remaining]
            yield Loss(fact, [name, *gone], is_shown(fact, commands, shown))


def upgrade_section(changelog, version):
    found = re.search(rf"^### Upgrade to {re.escape(version)}\n(.*?)(?=^#{{1,3}} |\Z)", changelog, re.M | re.S)
    return found[1] if found else ""


def entries(section):
    """Returns the cells of each row in the section's tables."""
    lines = [line.strip() for line in section.splitlines() if line.lstrip().startswith("|")]
    rows = [[cell.strip() for cell in re.split(r"(?<!\\)\|", line[1:].removesuffix("|"))] for line in lines]
    return [row for row in rows if row != COLUMNS and not re.fullmatch(r"[:-]+", "".join(row))]


def faults(found, section, not_shown):
    """Yields what is wrong with the changelog's section and the lines of not-shown.txt, given the losses `found`."""
    listed = []
    for row in entries(section):
        listed += LISTED_NAME.findall(row[0])
        if len(row) != len(COLUMNS) or not all(map(words, (cell.strip("-") for cell in row))):
            yield f'incomplete: the entry "{row[0]}" must fill the columns {", ".join(COLUMNS)}'

    promised = [loss for loss in found if loss.is_shown]
    for place, names in (("the changelog", listed), ("not-shown.txt", not_shown)):
        for name in names:
            if not any(loss.is_named_by(name) for loss in promised):
                yield f"stale: {place} lists `{name}`, but nothing of that name in the release's manual is lost"

    unannounced = {}
    for loss in promised:
        if not any(map(loss.is_named_by, [*listed, *not_shown])):
            unannounced.setdefault(loss.names[-1], loss.fact)
    for name, fact in unannounced.items():
        yield f"unannounced: `{' '.join(name)}`, because this no longer holds: {fact}"
