"""Writers that run throughout the upgrade test, and the record of what was acknowledged to them."""

import http.client
import itertools
import threading

from compat.workspace import b64
from harness import eventually

# The pause between two writes leaves the processor to the rest of the test.
PAUSE_SECS = 0.15


class Writer(threading.Thread):
    """Writes a new key each time. `write` returns the value that it reads back."""

    def __init__(self, name, write, expected):
        super().__init__(name=name, daemon=True)
        self.write, self.expected = write, expected
        self.acknowledged, self.fault, self.last_error = 0, None, None
        self.turn, self.ended = threading.Lock(), threading.Event()
        self.start()

    def run(self):
        for number in itertools.count():
            key = f"/data/load/{self.name}/{number}"
            with self.turn:
                try:
                    if (found := self.write(key)) != 1:
                        self.fault = f"wrote {key}, and then read {found!r}"
                    self.expected[key] = "1"
                    self.acknowledged += 1
                except (AssertionError, OSError, http.client.HTTPException) as error:
                    self.last_error = error
                except Exception as error:
                    self.fault = repr(error)
            if self.ended.wait(PAUSE_SECS):
                return

    def check_progress(self):
        # The next acknowledgement may belong to a write that began earlier.
        goal = self.acknowledged + 2
        try:
            eventually(lambda: self.fault or self.acknowledged >= goal, f"a write through {self.name}")
        except AssertionError as failure:
            raise AssertionError(f"{failure}; its last error: {self.last_error}") from None
        if self.fault:
            raise AssertionError(f"the writer of {self.name}: {self.fault}")


def through_member(member, expected):
    def write(key):
        operations = [{"request_put": {"key": b64(key), "value": b64("1")}}, {"request_range": {"key": b64(key)}}]
        return int(member.server.v3("kv/txn", success=operations)["responses"][1]["response_range"]["count"])

    return Writer(member.name, write, expected)


def through_host(host, expected):
    return Writer(host.name, lambda key: host.request("put", key), expected)
