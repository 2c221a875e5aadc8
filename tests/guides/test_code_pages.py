"""Runs the complete programs of the pages on PHP, Python and C, and compares their output with the page."""

import re

import pytest
from guides.pages import blocks, inline, matches
from guides.test_quickstart import Reader

FILE_NAME = re.compile(r"(?:<\?php //|#|//) (\w+\.(?:php|py|c))\n")
# Each page, its number of programs, and the change that it tells the reader to make beside its endless one.
PAGES = [
    ("code/php", 3, ("watch.php", "cfgctl set /shop/database.port")),
    ("code/python", 3, ("watch.py", "cfgctl set /shop/database.port")),
    ("code/c", 3, ("watch.c", "cfgctl set /shop/database.port")),
    ("code/watching", 1, ("banner.php", "cfgctl put /shop/banner")),
    ("code/values", 1, None),
    ("code/locks", 1, None),
    ("code/flags", 1, None),
    ("code/discovery", 1, None),
    ("reference/exceptions", 1, None),
]


@pytest.mark.parametrize(("name", "count", "beside"), PAGES, ids=[name for name, _, _ in PAGES])
def test_the_programs(world, name, count, beside):
    """A program names its file in its first line, and the next block runs it. Earlier blocks prepare the store."""
    page, reader = f"docs/{name}.md", Reader(world)
    texts = [text for _, _, text in blocks(page)]
    programs = [(index, found[1]) for index, text in enumerate(texts) if (found := FILE_NAME.match(text))]
    assert len(programs) == count

    def check(session, file=None):
        command, _, expected = session.removeprefix("$ ").partition("\n")
        if beside and file == beside[0]:
            running = reader.start(command)
            first = running.line()
            reader.run(inline(page, beside[1]))
            printed = f"{first}\n{running.line()}"
        else:
            printed = reader.run(command)
        assert matches(expected, printed), printed

    for session in texts[: programs[0][0]]:
        check(session)
    for index, file in programs:
        (world.dir / file).write_text(texts[index])
        check(texts[index + 1], file)
