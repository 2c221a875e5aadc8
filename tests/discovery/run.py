#!/usr/bin/python3
"""Runs the tests of service discovery. runner.py describes the arguments."""

import sys

import runner

sys.exit(runner.main(sys.argv[1:]))
