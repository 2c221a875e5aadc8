"""The response to a host that renews its certificate."""

import base64
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from threading import Event

from harness import eventually, run
from operations.join.joining import add_host, create

POINT_BYTES = 65


def key_proof(world, host):
    key, now = host.dir / "cluster/node.key", int(time.time())
    public, signature = world.dir / "public.der", world.dir / "signature"
    run("openssl", "pkey", "-in", key, "-pubout", "-outform", "DER", "-out", public)
    run("openssl", "dgst", "-sha256", "-sign", key, "-out", signature, stdin=f"cfgstore key proof {now} ")
    return {
        "public_key": base64.b64encode(public.read_bytes()[-POINT_BYTES:]).decode(),
        "signature": base64.b64encode(signature.read_bytes()).decode(),
        "time": now,
    }


def test_a_member_names_itself_from_the_first_moment_after_a_restore(world):
    member = create(world.store())
    request = {"proof": key_proof(world, add_host(member, world.store()))}
    backup = member.ctl("backup", "create").strip()
    responses, is_done = [], Event()

    def keep_renewing():
        # A call must arrive in the member's first milliseconds, so a refused one is repeated at once.
        while not is_done.is_set():
            with suppress(OSError, HTTPException):
                responses.append(member.request("POST", "/v3/enrollment/renew", request))

    def renewed():
        return [response.json() for response in responses if response.status == 200]

    with ThreadPoolExecutor() as threads:
        loops = [threads.submit(keep_renewing) for _ in range(2)]
        try:
            eventually(renewed, "a renewal before the restore")
            member.ctl("backup", "restore", backup, "--yes")
            eventually(lambda: len({renewal["cluster_id"] for renewal in renewed()}) == 2, "a later renewal")
        finally:
            is_done.set()
    for loop in loops:
        loop.result()

    assert {len(renewal.get("members", [])) for renewal in renewed()} == {1}
