#!/usr/bin/python3
"""Runs every function test_*(store) of the files test_*.py in this directory, each with a new store.

usage: run.py [TEXT…]    Runs only the tests whose FILE.FUNCTION contains one of the texts.

The programs under test are those in $CFGSTORE_BUILD_DIR. Debian's Python has the modules pexpect and pyte.
"""

import importlib
import sys
import traceback
from contextlib import closing
from pathlib import Path


def main(texts: list[str]) -> int:
    sys.dont_write_bytecode = True
    sys.path.append(str(Path(__file__).resolve().parents[2] / "scripts"))
    import needs_root
    from terminal import Store

    tests = {
        f"{file.stem}.{function}": test
        for file in sorted(Path(__file__).parent.glob("test_*.py"))
        for function, test in vars(importlib.import_module(file.stem)).items()
        if function.startswith("test_")
    }
    wanted = [name for name in tests if not texts or any(text in name for text in texts)]
    passed = failed = 0
    for name in needs_root.select("tests/terminal/run.py", tests, wanted):
        try:
            with closing(Store()) as store:
                tests[name](store)
        except Exception:
            failed += 1
            print(f"FAIL {name}\n{traceback.format_exc()}", flush=True)
        else:
            passed += 1
            print(f"ok   {name}", flush=True)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
