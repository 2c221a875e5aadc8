#!/usr/bin/python3
"""Runs the tests of releases with the runner and the harness of tests/discovery. runner.py describes the arguments."""

import importlib
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "discovery"))
sys.exit(importlib.import_module("runner").main(sys.argv[1:]))
