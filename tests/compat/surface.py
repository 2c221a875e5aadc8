"""What a release offered to programs must exist in every later one. Arguments select releases.

Each file of surface/RELEASE counts as one test.
"""

import concurrent.futures
import sys

from facts import missing, promised
from harness import new_workspace, report
from observe import SURFACE, is_accepted, observe, run_c_client

MAX_SHOWN = 20


def breaks(workspace, lines, observed):
    """Returns the facts of a frozen file that the build lacks. An option need not be listed in the help."""
    lacking = missing(promised(lines), observed)
    return [fact for fact in lacking if f"?{fact}" not in observed and not is_accepted(workspace, fact)]


def check(workspace, names):
    releases = sorted(path for path in SURFACE.iterdir() if path.is_dir() and (not names or path.name in names))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        c_clients = pool.map(lambda release: set(run_c_client(workspace, release)), releases)
        observed, results = observe(workspace), []
    for release, c_client in zip(releases, c_clients, strict=True):
        observed["c-client"] = c_client
        for path in sorted(release.glob("*.txt")):
            part = path.stem
            broken = breaks(workspace, path.read_text().splitlines(), observed[part])
            # A command that fails also loses its fields, so its status comes first.
            for fact in sorted(broken, key=lambda fact: ": exits with" not in fact)[:MAX_SHOWN]:
                print(f"FAIL {release.name}/{part}: {fact}")
            if len(broken) > MAX_SHOWN:
                print(f"FAIL {release.name}/{part}: {len(broken) - MAX_SHOWN} more")
            results.append(not broken)
    for fact in sorted(fact[1:] for fact in observed["python"] if fact.startswith("?")):
        print(f"NOT CHECKED, because that version is not in PATH: the module {fact}")
    return report(sum(results), results.count(False))


if __name__ == "__main__":
    with new_workspace() as workspace:
        sys.exit(check(workspace, sys.argv[1:]))
