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
    r"(?:GET|PUT|DELETE) ([^ ?:]+)(?:.*: (?:header )?([.[]\S+|x-\S+))?",
    r"(cfgstore_\w+)\(",
]
RUN = re.compile(r"cfgctl (?:--keyring \S+ )?(.*): ([.[]\S*)?")
# The manual promises these as a whole, without listing every name.
SHOWN_WHOLE = [
    r"(GET|PUT|DELETE|DNS) ",  # Consul's API and DNS
    r"route \w+ /(v3/(auth|cluster|election|kv|lease|lock|maintenance|watch)|version|debug)\b",  # etcd's API
    r"cfgstored -|variable ETCD_",  # etcd's settings
    r"(metric|label) of ",
    r"hook (input|variable) |webhook ",
]
# PHP and Python give these members to a class, or call them for the program.
IMPLICIT_MEMBER = re.compile(r"__\w+|cases|tryFrom")
# An option or a variable is recognisable without being set as code.
NAME_IN_PROSE = re.compile(r"(?<![\w-])--?[a-zA-Z][\w-]*|\$\w+|\b\w+_\w+")
CODE = re.compile(r"^ *```.*?^ *```|`[^`\n]+`", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r'/\*.*?\*/|""".*?"""', re.DOTALL)


def words(text):
    return tuple(WORD.findall(text))


def command_of(line, commands):
    """Drops the arguments from a line of commands.txt."""
    command = words(f"cfgctl {line}")
    while len(command) > 2 and command not in commands:
        command = command[:-1]
    return command


def name_of(fact, commands):
    """Returns None for a fact that is about no name. `commands` has the name of each command of cfgctl."""
    if run := RUN.match(fact):
        return command_of(run[1], commands) + words(run[2] or "")
    for pattern in PATTERNS:
        if found := re.match(pattern, fact):
            return words(" ".join(found.groups("")))
    return None


def is_shown(fact, commands, shown):
    """Decides whether a manual with the words `shown` promises a fact."""
    if any(re.match(pattern, fact) for pattern in SHOWN_WHOLE):
        return True
    if run := RUN.match(fact):
        return shown.issuperset(command_of(run[1], commands))
    # Calls of the fake return a FakeView where the manual shows a View.
    fact = fact.replace("\\Fake\\Fake", "\\")
    if subclass := re.match(r"class (\S+) is a ", fact):
        return shown.issuperset(words(subclass[1]))
    return all(word in shown or IMPLICIT_MEMBER.fullmatch(word) for word in name_of(fact, commands) or ())


def words_shown(pages, stubs):
    """Returns the words that a manual sets as code, its options and variables, and what its stubs declare."""
    code = [span for text in (*pages, *stubs) for span in CODE.findall(text) + NAME_IN_PROSE.findall(text)]
    code += [COMMENT.sub("", stub) for stub in stubs]
    return set(words(" ".join(code)))
