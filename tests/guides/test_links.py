"""Checks the relative links of all pages, and the references to pages in all other files."""

import functools
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from guides.pages import ROOT, Failed, anchor_of

FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\]\((?!\w+:)([^)\s#]*)(?:#([^)\s]+))?\)")
REFERENCE = re.compile(r"\b((?:docs|deploy)/[\w/-]+\.md)(?:#([\w-]+))?")
INDEX = ROOT / "docs/README.md"
# These files record what a release offered, so they name the pages of that release.
FROZEN = ("tests/compat/surface/", "tests/features/environments/decisions/")


@functools.cache
def anchors(page: Path) -> set[str]:
    """Returns the anchors that GitHub gives the headings. A repeated one gets a number."""
    found: set[str] = set()
    for heading in re.findall(r"^#+ (.+)", FENCED.sub("", page.read_text()), re.MULTILINE):
        anchor = name = anchor_of(LINK.sub("", heading))
        number = 0
        while anchor in found:
            number += 1
            anchor = f"{name}-{number}"
        found.add(anchor)
    return found


def targets(file: Path) -> Iterator[tuple[Path, str]]:
    text = file.read_text(errors="replace")
    if file.suffix == ".md":
        for path, anchor in LINK.findall(re.sub(r"`[^`\n]*`", "", FENCED.sub("", text))):
            yield (file.parent / path if path else file), anchor
    for path, anchor in REFERENCE.findall(text):
        yield ROOT / path, anchor


def test_links() -> None:
    git = ["git", "-c", f"safe.directory={ROOT}", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(git, cwd=ROOT, text=True).split("\0")
    names = [name for name in names if not name.startswith(FROZEN)]
    links = {(name, *target) for name in names if (ROOT / name).is_file() for target in targets(ROOT / name)}
    broken = {
        f"{name}: {target.resolve().relative_to(ROOT)}{anchor and '#'}{anchor}"
        for name, target, anchor in links
        if not target.exists() or (anchor and anchor not in anchors(target))
    }
    indexed = {target.resolve() for target, _ in targets(INDEX)} | {INDEX}
    unlisted = (page.relative_to(ROOT) for page in ROOT.glob("docs/**/*.md") if page not in indexed)
    broken |= {f"docs/README.md does not list {page}" for page in unlisted}
    if broken:
        raise Failed("\n    ".join(["", *sorted(broken)]))
