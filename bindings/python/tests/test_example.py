"""The examples run."""

import os
import subprocess
import sys
import unittest

from .support import TIMEOUT, new_directory

EXAMPLES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../examples/python")


class Example(unittest.TestCase):
    def run_example(self, name):
        command = [sys.executable, f"{EXAMPLES}/{name}", "embedded:" + new_directory(self)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return done.stdout

    def test_the_recipes(self):
        self.assertEqual(self.run_example("recipes.py"), "this process leads\nsum of squares: 55\n")

    def test_the_coroutines(self):
        self.assertEqual(self.run_example("coroutines.py"), "pool size 6\npool size 7\npool size 8\nthe view still has 5\n")

    def test_the_quickstart(self):
        printed = self.run_example("quickstart.py")
        for line in ["got {'host': 'db1'}", "watched: db1\nwatched: db2\n", "done"]:
            self.assertIn(line, printed)
