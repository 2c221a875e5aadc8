"""Keeps a newcomer's pages short, and every page's rare cases last. Words are counted as by `wc -w`."""

import re

from guides.pages import ROOT

GENERATED = {"cfgctl-reference.md", "cfgstored.md", "metrics.md", "situations.md"}
PAGES = [
    *(ROOT / name for name in ("README.md", "SECURITY.md", "deploy/guide.md")),
    *(ROOT / folder / "README.md" for folder in ("php-ext", "bindings/php")),
    *(page for page in ROOT.glob("docs/*.md") if page.name not in GENERATED),
    *ROOT.glob("examples/*/README.md"),
    *ROOT.glob("examples/php/*/README.md"),
]


def words(*pages):
    return sum(len((ROOT / page).read_text().split()) for page in pages)


def test_words():
    assert words("README.md", *(f"docs/{name}.md" for name in ("install", "tutorial", "laravel", "cluster"))) <= 5_100
    assert words("docs/tutorial.md") <= 1_500
    assert len((ROOT / "docs/cluster.md").read_text().partition("## Rare cases")[0].split()) <= 400
    for framework in "laravel", "symfony", "wordpress":
        assert words("README.md", "docs/tutorial.md", f"docs/{framework}.md") <= 3_500


def test_rare_cases_come_last():
    headings = {page: re.findall(r"^## (.+)", page.read_text(), re.MULTILINE) for page in PAGES}
    assert [page for page, found in headings.items() if "Rare cases" in found[:-1]] == []
