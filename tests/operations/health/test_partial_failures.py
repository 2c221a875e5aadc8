"""What hosts and operators see when a member or a link is only half broken."""

import contextlib
import json
import select
import socket
import socketserver
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

from harness import eventually, free_port, run
from harness.jobs import Job

GET = 'try { echo (new Cfgstore\\Client())->get("/k"); } catch (Throwable $e) { echo $e::class; }'
STRICT = "cfgstore.on_stale=throw", "cfgstore.stale_after=3"


def with_disk_switch(world, host):
    """Restarts the host, and returns the file whose existence makes its disk hang."""
    library, switch = world.dir / "hung_disk.so", world.dir / "hang"
    run("cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("hung_disk.c"))
    host.variables |= {"LD_PRELOAD": str(library), "HANG": str(switch)}
    host.restart()
    return switch


def health(host):
    return host.request("GET", "/health").text


def test_every_check_names_a_hung_disk_and_reads_stay_fresh(world):
    store = world.store()
    switch = with_disk_switch(world, store)
    store.ctl("put", "/k", "1")
    switch.touch()
    cause = "its disk does not complete writes"
    eventually(lambda: cause in health(store), pause=0.5)
    assert cause in store.request("GET", "/readyz").text
    assert 'cfgstore_stalled{kind="disk"} 1' in store.request("GET", "/metrics").text
    for command in ["endpoint", "health"], ["doctor"]:
        done = store.try_ctl(*command)
        assert done.returncode != 0
        assert cause in done.stdout + done.stderr
    eventually(lambda: store.php(GET, *STRICT) == "1")
    switch.unlink()
    store.ctl("put", "/k", "2")
    eventually(lambda: '"true"' in health(store))


def test_a_write_that_hangs_on_the_disk_blocks_no_read_and_no_renewal(world):
    store = world.store()
    switch = with_disk_switch(world, store)
    store.ctl("put", "/k", "1")
    lease = store.call("lease/grant", {"TTL": 600})["ID"]
    writer = Job(world, store, "cfgstore.timeout=60")

    switch.touch()
    writer.send("$c->put('/k', 2)")
    eventually(lambda: "\netcd_server_proposals_pending 1" in store.request("GET", "/metrics").text)
    assert store.ctl("get", "/k").strip() == "1"
    assert store.call("lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"

    switch.unlink()
    eventually(lambda: store.php(GET) == "2")


def test_an_agent_leaves_a_lagging_member_whose_own_host_is_stale(world):
    cluster = world.cluster(3)
    switch = with_disk_switch(world, cluster[0])
    agent = world.agent(cluster)
    agent.ctl("put", "/k", "1")
    eventually(lambda: cluster[0].php(GET) == "1")
    switch.touch()
    # A follower applies entries before it has synced them, until the leader stops sending.
    cluster[1].php('$c = new Cfgstore\\Client(); for ($i = 0; $i < 200; $i++) $c->put("/other", $i); $c->put("/k", 2);')
    eventually(lambda: agent.php(GET, *STRICT) == "2", pause=0.5)
    eventually(lambda: "Exception" in cluster[0].php(GET, *STRICT), pause=0.5)
    agent.ctl("put", "/k", "3")


def test_the_first_write_after_a_member_froze_succeeds(world):
    cluster = world.cluster(3)
    # A member that restarts comes back as a follower.
    cluster[0].restart()
    agent = world.agent(cluster)
    agent.ctl("put", "/k", "1")
    cluster[0].pause()
    time.sleep(1.1)  # A connection that has just been used is not tested.
    agent.ctl("put", "/k", "2")
    assert cluster[1].ctl("get", "/k").strip() == "2"
    run(agent.build / "cfgctl", f"--endpoints={cluster.endpoints}", "--timeout=20", "put", "/k", "3")
    eventually(lambda: agent.php(GET) == "3")


def test_a_host_that_cannot_receive_a_change_stays_stale_although_it_reconnects(world):
    store = world.store("--listen-client-urls", "http://127.0.0.1:0")
    blocked, mended = threading.Event(), threading.Event()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            address = "127.0.0.1", urlsplit(store.url).port
            with contextlib.suppress(OSError), socket.create_connection(address) as member:
                other = {member: self.request, self.request: member}
                sockets, waiting = {end.fileno(): end for end in other}, select.poll()
                for end in other:
                    waiting.register(end, select.POLLIN)
                while data := (source := sockets[waiting.poll()[0][0]]).recv(1400):
                    if b"x" * 1000 in data and not mended.is_set():
                        if not blocked.is_set():
                            return blocked.set()
                        other[source].sendall(data[:1000])
                        mended.wait()
                        data = data[1000:]
                    other[source].sendall(data)
            return None

    relay = world.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
    threading.Thread(target=relay.serve_forever).start()
    world.callback(relay.shutdown)
    world.callback(mended.set)
    store.ctl("put", "/k", "1")
    agent = world.agent(f"http://127.0.0.1:{relay.server_address[1]}")
    eventually(lambda: agent.php(GET) == "1")
    store.ctl("put", "/k", json.dumps("x" * 5000))
    eventually(lambda: "Exception" in agent.php(GET, *STRICT), pause=0.5)
    assert "NOT FOLLOWING" in health(agent)
    mended.set()
    eventually(lambda: agent.php(GET, *STRICT) == "x" * 5000)


def test_hosts_and_locks_notice_a_forced_cluster_which_then_grows(world):
    cluster = world.cluster(3)
    survivor, agent = cluster[0], world.agent(cluster)
    token = 'echo (new Cfgstore\\Client())->lock("job")->token;'
    survivor.stop()
    for value in "123":
        cluster[1].ctl("put", "/lost", value)
    before = int(cluster[1].php(token))
    data = 'echo json_encode((new Cfgstore\\Client())->all("/"));'
    eventually(lambda: "lost" in agent.php(data))
    agent.pause()
    cluster.kill()
    survivor.flags.append("--force-new-cluster")
    assert int(survivor.start().php(token)) > before
    for value in "12345":
        survivor.ctl("put", "/k", value)
    agent.resume()
    eventually(lambda: agent.php(data) == survivor.php(data), pause=0.2)

    own, url = survivor.flags[survivor.flags.index("--listen-peer-urls") + 1], f"http://127.0.0.1:{free_port()}"
    survivor.ctl("member", "add", "new", f"--peer-urls={url}")
    join = "--initial-cluster", f"{survivor.name}={own},new={url}", "--initial-cluster-state", "existing"
    world.store("--name", "new", "--listen-peer-urls", url, *join).ctl("put", "/k", "6")
    assert survivor.ctl("get", "/k").strip() == "6"
