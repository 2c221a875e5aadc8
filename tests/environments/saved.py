"""What the tests of saved copies share."""

import json

from environments.keys import PROD
from harness import eventually


def copies(host):
    return sorted(host.dir.glob(f"saved/*/{PROD.replace('/', '+')}"))


def change(writer, host, *assignments, readers=2):
    """Sets variables, and waits until the host has saved them for all readers."""
    revision = json.loads(writer.ctl("env", "set", PROD, *assignments, "--json"))["revision"]

    def saved():
        return [json.loads(it.read_text().splitlines()[2])["revision"] >= revision for it in copies(host)]

    eventually(lambda: saved() == [True] * readers, "the saved copies")
