"""Gives each fact the name that a user would write, and decides whether a manual shows that name.

A name is a tuple of words, from the whole to the part: ("cfgctl", "env", "link", "--tool").
"""

import re

WORD = re.compile(r"[\w-]+")
# The groups of the first pattern that matches the start of a fact make up its name.
PATTERNS = [
    r"(cfgctl|cfgstored) (.*) from \$(\w+)",
    r"(cfgctl|cfgstored)((?: [a-z][\w-]*)*)( --?[\w-]+)?",
    r"class (\S+) is a (\S+)",
    r"(?:class|interface|function|parameter|constant|property protected|property|name|symbol|struct|field) ([^ (]+)",
    r"setting (\w+) of (Laravel) from \$(\w+)",
    r"(?:hook input|webhook body) (\S+)",
    r"(?:hook variable|webhook header|variable|setting|option|hook|service|provider|file|autowiring of) (\S+)",
    r"(artisan \S+)(?: requires| (\S+))",
    r"metric of [^:]+: (\S+)",
    r"label of [^:]+: (\w+?)(?:_bucket|_count|_sum)? (\w+)",
    r"route \w+ (\S+)( \.\S+)?",
    r"(?:GET|PUT|DELETE) ([^ ?:]+)(?:.*: (?:header )?(\.\S+|x-\S+))?",
    r"(cfgstore_\w+)\(",
]
RUN = re.compile(r"cfgctl (?:--keyring \S+ )?(.*): (\.\S*)?")
CODE = re.compile(r"^ *```.*?^ *```|`[^`\n]+`", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r'/\*.*?\*/|""".*?"""', re.DOTALL)


def words(text):
    return tuple(WORD.findall(text))


def name_of(fact, commands):
    """Returns None for a fact that is about no name. `commands` has the name of each command of cfgctl."""
    if run := RUN.match(fact):
        # The line of commands.txt goes on with the command's arguments.
        command = words(f"cfgctl {run[1]}")
        while len(command) > 2 and command not in commands:
            command = command[:-1]
        return command + words(run[2] or "")
    for pattern in PATTERNS:
        if found := re.match(pattern, fact):
            return words(" ".join(found.groups("")))
    return None


def words_shown(pages, stubs):
    """Returns the words that a manual sets as code, and those that its stubs declare."""
    code = [span for text in (*pages, *stubs) for span in CODE.findall(text)]
    code += [COMMENT.sub("", stub) for stub in stubs]
    return set(words(" ".join(code)))
