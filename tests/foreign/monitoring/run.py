"""Runs the functions test_*, and with --full also full_test_*. scripts/test-monitoring.sh calls this file."""
import os
import sys
import time
import traceback

import test_alerts
import test_collector
import test_files
import test_pushing
import test_scraping
from harness import FULL, ROOT, SCRATCH, session
from system import System

sys.path.append(str(ROOT / "scripts"))
import needs_root


def selected():
    words = [word for word in sys.argv[1:] if word != "--full"] or [""]
    # The alerts come last, because their tests stop servers.
    modules = test_scraping, test_pushing, test_collector, test_files, test_alerts
    tests = {
        f"{module.__name__}.{name}": test
        for module in modules for name, test in vars(module).items() if name.startswith(("test_", "full_test_"))
    }
    wanted = [title for title in tests if (FULL or ".test_" in title) and any(word in title for word in words)]
    return [(title, tests[title]) for title in needs_root.select("tests/foreign/monitoring/run.py", tests, wanted)]


def main():
    passed = failed = 0
    with session():
        try:
            system = System() if os.geteuid() == 0 else None
            for title, test in selected():
                started = time.monotonic()
                try:
                    test(system)
                    passed += 1
                    print(f"PASS {title} ({time.monotonic() - started:.0f} s)", flush=True)
                except Exception:
                    failed += 1
                    print(f"FAIL {title}\n{traceback.format_exc(limit=-3)}", flush=True)
        finally:
            if failed or not passed:
                for log in sorted(SCRATCH.glob("*.log")):
                    print(f"== {log.name}", *log.read_text(errors="replace").splitlines()[-8:], sep="\n")
    print(f"{passed} passed, {failed} failed")
    return 0 if passed and not failed else 1


sys.exit(main())
