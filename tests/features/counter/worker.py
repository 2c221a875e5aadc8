"""Runs the README's counter, which is the argument, once for each line of input. workers.py describes the protocol."""

import sys

import cfgstore


class Observed:
    """Passes the counter's calls to a client, and reports what became of its write."""

    def __init__(self, client):
        self.client, self.hesitates = client, False

    def __getattr__(self, name):
        return getattr(self.client, name)

    def put(self, key, value):
        if self.hesitates:
            print("read")
            sys.stdin.readline()
        try:
            revision = self.client.put(key, value)
        except cfgstore.Error as error:
            print("unknown" if error.maybe_committed else "refused", value)
            raise
        print("acknowledged", value)
        return revision


config = Observed(cfgstore.open(sys.argv[2], prefix="/shop/"))
for line in sys.stdin:
    config.hesitates = line == "hesitate\n"
    try:
        exec(sys.argv[1], {"config": config})
        print("returned")
    except cfgstore.Error as error:
        print("threw", type(error).__name__)
