"""The example runs."""

import os
import subprocess
import sys
import unittest

from support import TIMEOUT, new_directory

EXAMPLE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../examples/python/quickstart.py")


class Example(unittest.TestCase):
    def test_the_quickstart(self):
        command = [sys.executable, EXAMPLE, "embedded:" + new_directory(self)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        for line in ["got {'host': 'db1'}", "changed: put database", "changed: delete database", "done"]:
            self.assertIn(line, done.stdout)
