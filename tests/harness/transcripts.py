"""Keeps the exact wording of messages in tests/features/transcripts, so that other tests assert only codes and facts.

    with Transcript(world, "missing-key") as transcript:
        assert transcript.ctl(store, "get", "/a").returncode == 1

UPDATE_TRANSCRIPTS=1 rewrites the files, like those of core/store.
"""

import difflib
import os
import shlex

from .processes import ROOT


class Transcript:
    def __init__(self, world, name, folder=ROOT / "tests/features/transcripts"):
        self.world, self.file, self.entries = world, folder / f"{name}.txt", []

    def add(self, action, output):
        self.entries.append(f"$ {action}\n{output.rstrip()}\n".replace(str(self.world.dir), "DIR"))

    def ctl(self, host, *arguments, **options):
        """Like `host.try_ctl`, and records the command, its output and its exit code."""
        done = host.try_ctl(*arguments, **options)
        self.add(shlex.join(["cfgctl", *map(str, arguments)]), f"{done.stdout}{done.stderr}[{done.returncode}]")
        return done

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if failure:
            return
        text = "\n".join(self.entries)
        if "UPDATE_TRANSCRIPTS" in os.environ:
            self.file.write_text(text)
        recorded = self.file.read_text() if self.file.exists() else ""
        changes = "".join(difflib.unified_diff(recorded.splitlines(True), text.splitlines(True), str(self.file), "now"))
        assert not changes, f"the wording differs. If you intend that, run with UPDATE_TRANSCRIPTS=1\n{changes}"
