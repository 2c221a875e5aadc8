"""The rows in this directory are complete, and are those of docs/reliability.md."""

import importlib
import re
import unittest
from pathlib import Path

import harness
from situations import situations

ROWS = sorted(file.stem for file in Path(__file__).parent.glob("test_*.py") if file.stem != "test_table")


def name_for(words):
    return "test_" + words.lower().replace(" ", "_")


class Table(unittest.TestCase):
    def test_each_row_states_every_cell(self):
        for name in ROWS:
            with self.subTest(name):
                module = importlib.import_module(f"situations.{name}")
                (row,) = (row for row in situations.Row.__subclasses__() if row.__module__ == module.__name__)
                for column in situations.COLUMNS:
                    cell = getattr(row, name_for(column))
                    self.assertTrue(cell.__doc__ if callable(cell) else cell.statement, column)

    def test_the_page_has_the_same_rows_and_columns(self):
        page = (harness.ROOT / "docs/reliability.md").read_text()
        section = page.partition("\n## Features in each situation\n")[2].partition("\n## ")[0]
        rows = {name_for(part.partition("\n")[0]): part for part in section.split("\n### ")[1:]}
        self.assertEqual(sorted(rows), ROWS)
        self.assertGreaterEqual(len(ROWS), 8)
        for name in ROWS:
            stated = re.findall(r"^\| ([a-z ]+) \| \S.* \|$", rows[name], re.MULTILINE)
            self.assertEqual(stated, ["situation", *situations.COLUMNS], name)
