#!/usr/bin/python3
"""Runs the table of situations with the runner of tests/discovery. runner.py describes the arguments.

--full also runs the slow cells.
"""

import importlib
import os
import sys
from pathlib import Path

if "--full" in sys.argv:
    os.environ["CFGSTORE_SLOW_CELLS"] = "1"
sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("discovery", "releases")]
sys.exit(importlib.import_module("runner").main(sys.argv[1:]))
