"""The rows in this directory are complete, and are those of docs/reference/situations.md."""

import importlib
import unittest
from pathlib import Path

import harness
from features.situations import situations

ROWS = sorted(file.stem for file in Path(__file__).parent.glob("test_*.py") if file.stem != "test_table")


def name_for(words):
    return "test_" + words.lower().replace(" ", "_")


class Table(unittest.TestCase):
    def test_each_row_states_every_cell(self):
        for name in ROWS:
            with self.subTest(name):
                module = importlib.import_module(f"features.situations.{name}")
                (row,) = (row for row in situations.Row.__subclasses__() if row.__module__ == module.__name__)
                for column in situations.COLUMNS:
                    cell = getattr(row, name_for(column))
                    self.assertTrue(cell.__doc__ if callable(cell) else cell.statement, column)

    def test_the_page_is_current(self):
        self.assertGreaterEqual(len(ROWS), 8)
        harness.run(harness.ROOT / "scripts/generate/situations.py", "--check")
