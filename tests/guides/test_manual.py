"""Keeps the manual's layout: pages lie in folders, rare cases come last, and each exception has a place."""

import re

from guides.pages import ROOT

PAGES = [
    *(ROOT / name for name in ("README.md", "SECURITY.md")),
    *ROOT.glob("docs/*/*.md"),
    *ROOT.glob("examples/*/README.md"),
    *ROOT.glob("examples/php/*/README.md"),
]


def test_only_the_index_lies_outside_the_folders():
    assert [page.name for page in ROOT.glob("docs/*.md")] == ["README.md"]


def test_rare_cases_come_last():
    headings = {page: re.findall(r"^## (.+)", page.read_text(), re.MULTILINE) for page in PAGES}
    assert [page for page, found in headings.items() if "Rare cases" in found[:-1]] == []


def test_every_exception_and_status_is_explained():
    php = re.findall(r"class (\w+Exception)\b", (ROOT / "php-ext/cfgstore.stub.php").read_text())
    types = (ROOT / "bindings/python/cfgstore.pyi").read_text()
    python = re.findall(r"class (\w+)\((?:Exception|Error|Timeout)\b", types)
    statuses = re.search(r"CFGSTORE_OK = 0.*?cfgstore_status_t;", (ROOT / "include/cfgstore.h").read_text(), re.DOTALL)
    c = re.findall(r"(\w+) = \d", statuses[0]) if statuses else []
    page = (ROOT / "docs/reference/exceptions.md").read_text()
    assert php and python and c
    assert [name for name in php + python + c if f"`{name}`" not in page] == []
