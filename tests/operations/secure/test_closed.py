"""A member with `--secure` serves no data on any port while authentication is off."""

import base64
import contextlib
import functools
import http.client
import json
import re
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor

import harness
import pytest
from harness import BUILD, PATIENCE_SECS, eventually, free_port, run

NEXT_STEP = "cfgctl auth init"
KEY, VALUE = "/hidden-key", "hidden-value"
RANGE = {"key": base64.b64encode(KEY.encode()).decode()}
PROTOCOLS = "client", "peer", "metrics", "console", "zookeeper", "consul", "dns"


class Member:
    """A member with the settings of `cluster init`, on free ports, and with every protocol."""

    def __init__(self, world, name, address, *options):
        self.tls, self.address, self.token = world.dir / "tls", address, {}
        self.ports = {protocol: free_port() for protocol in PROTOCOLS}
        arguments = f"--dir={self.tls}", f"--member-dir={self.tls}", f"--member={name}={address}", *options
        run(BUILD / "cfgctl", "cluster", "init", *arguments)
        text = (self.tls / f"{name}.env").read_text()
        text = text.replace(":2379", f":{self.ports['client']}").replace(":2380", f":{self.ports['peer']}")
        flags = [f"--listen-{protocol}-urls={self.url(protocol)}" for protocol in PROTOCOLS[2:]]
        flags += "--bcrypt-cost=4", "--consul-prefix=/", "--service-role=root", "--zookeeper-user=root"
        self.host = world.host(name, *flags, variables=variables(text))
        self.login = [f"--cacert={self.tls}/ca.crt", f"--cert={self.tls}/root.crt", f"--key={self.tls}/root.key"]

    def url(self, protocol):
        scheme = {"client": "https", "peer": "https", "dns": "udp"}.get(protocol, "http")
        return f"{scheme}://{self.address}:{self.ports[protocol]}"

    def command(self, *arguments):
        return [BUILD / "cfgctl", "--timeout=60", "--endpoints", self.url("client"), *self.login, *arguments]

    def remote(self, *arguments):
        done = run(*self.command(*arguments), check=False)
        return done.stdout + done.stderr

    @functools.cached_property
    def context(self):
        context = ssl.create_default_context(cafile=self.tls / "ca.crt")
        context.load_verify_locations(self.tls / "peer/ca.crt")
        context.load_cert_chain(self.tls / "root.crt", self.tls / "root.key")
        return context

    def connect(self):
        place = self.address, self.ports["client"]
        return http.client.HTTPSConnection(*place, context=self.context, timeout=PATIENCE_SECS)

    def https(self, path, body=None, connection=None):
        """Returns the unread response of the client port."""
        connection = connection or self.connect()
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, path, text, self.token)
        return connection.getresponse()

    def word(self, word):
        with harness.connect(self.ports["zookeeper"]) as connection:
            connection.sendall(word.encode())
            return connection.makefile().read()

    def session(self):
        """Returns a ZooKeeper connection after its request for a session."""
        connection = harness.connect(self.ports["zookeeper"]).makefile("rwb")
        send(connection, struct.pack(">iqiqi16x", 0, 0, 40_000, 0, 16))
        return connection


def variables(text):
    return {name: value.strip("\"'") for name, value in re.findall(r"^(ETCD_\w+)=(.*)$", text, re.MULTILINE)}


def send(connection, packet):
    connection.write(struct.pack(">i", len(packet)) + packet)
    connection.flush()


def receive(connection):
    """Returns the next ZooKeeper packet, which is empty once the member has closed the connection."""
    return connection.read(int.from_bytes(connection.read(4)))


def watch_node(member):
    connection = member.session()
    assert receive(connection)
    get_data = 4
    send(connection, struct.pack(">iii", 1, get_data, len(KEY)) + KEY.encode() + b"\1")
    assert VALUE.encode() in receive(connection)
    return connection


def assert_closed(member):
    host, answers = member.host, {}
    for command in f"get {KEY}", f"put {KEY} 1", f"watch {KEY}", "status", "member list", "auth init", "lock x -- true":
        answers[command] = member.remote(*command.split())
    etcdctl = "etcdctl", "--command-timeout=60s", "--dial-timeout=60s", "--endpoints", member.url("client")
    answers["etcdctl"] = run(*etcdctl, *member.login, "get", KEY, check=False).stderr
    # The table of all calls makes sure that a new one is refused too.
    table = (harness.ROOT / "core/proto/src/rpc.rs").read_text()
    own = [path.lower() for path in re.findall(r'rpc\("/cfgstore\.v1\.([\w/]+)"', table)]
    routes = own + re.findall(r'\.json\(&\["([^"]+)"', table)
    assert len(routes) > 80
    # A handshake costs far more than a refusal.
    with contextlib.closing(member.connect()) as connection:
        for route in routes:
            answers[route] = member.https(f"/v3/{route}", {}, connection).read().decode()
    answers["console"] = harness.request("POST", member.url("console") + "/v3/kv/range", RANGE).text
    for path in f"kv{KEY}", "kv/?recurse", "catalog/services", "agent/services", "session/list", "status/leader":
        answers[path] = host.http("GET", f"/v1/{path}").text
    answers["Consul's put"] = host.http("PUT", f"/v1/kv{KEY}", "1", {"X-Consul-Token": "root:password"}).text
    for transport in "+notcp", "+tcp":
        answers[transport] = host.dig(transport, "web.service.consul")
        assert "REFUSED" in answers[transport] and "10.9.9.9" not in answers[transport]
    for word in "srvr", "stat", "cons", "mntr", "conf", "wchs":
        answers[word] = member.word(word)
        assert len(answers[word].splitlines()) == 2
    assert {name: text for name, text in answers.items() if NEXT_STEP not in text or VALUE in text} == {}
    assert all("not executed" in member.word(word) for word in ("dump", "wchc", "wchp"))
    assert receive(member.session()) == b""

    # The peer port ends the handshake of a client, even of root, before any protocol begins.
    peer = member.context.wrap_socket(harness.connect(member.ports["peer"]), server_hostname="localhost")
    with peer, pytest.raises(ssl.SSLError, match="ALERT"):
        peer.recv(1)

    assert member.word("ruok") == "imok"
    for path in "/health", "/livez", "/readyz", "/metrics", "/version", "/debug/vars":
        response = member.https(path)
        assert response.status == 200 and b"hidden" not in response.read(), path
    assert "\ncfgstore_secure 1\n" in harness.request("GET", member.url("metrics") + "/metrics").text
    assert harness.request("POST", member.url("metrics") + "/v3/kv/range", RANGE).status == 404
    assert VALUE in host.ctl("get", KEY) and host.call("kv/range", RANGE)["count"] == "1"
    assert "is healthy" in host.ctl("endpoint", "health")


@pytest.fixture
def member(world):
    member = Member(world, "a", "127.0.0.1")
    member.host.start().ctl("put", KEY, f'"{VALUE}"')
    member.host.ctl("service", "register", "web", "--address=10.9.9.9", "--port=80")
    return member


def test_every_port_refuses_data_until_auth_init(world, member):
    host = member.host
    agent = world.agent(member.url("client"), *member.login)
    assert_closed(member)
    assert NEXT_STEP in host.log()
    eventually(lambda: NEXT_STEP in agent.log())
    eventually(lambda: b'"error_code":"AUTH_DISABLED"' in agent.request("POST", "/v3/kv/put", {"key": "YQ=="}).body)
    for report in host.try_ctl("doctor").stdout, agent.try_ctl("doctor").stdout, member.remote("doctor"):
        assert re.search(f"^problem +cluster .*{NEXT_STEP}.* -> run it there", report, re.MULTILINE), report

    plain = host.try_ctl("member", "add", "b", "--peer-urls", "http://127.0.0.2:1")
    assert "only over TLS" in plain.stderr
    second = Member(world, "b", "127.0.0.2", "--join")
    second.host.variables |= variables(host.ctl("member", "add", "b", "--peer-urls", second.url("peer")))
    assert VALUE in second.host.start().ctl("get", KEY)
    assert NEXT_STEP in second.remote("get", KEY)

    second.host.ctl("auth", "init")
    assert VALUE in member.remote("get", KEY)
    assert VALUE in host.http("GET", f"/v1/kv{KEY}?raw").text
    eventually(lambda: "10.9.9.9" in host.dig("web.service.consul"))
    eventually(lambda: watch_node(member)).close()
    eventually(lambda: agent.request("GET", "/health").status == 200)
    assert VALUE in agent.ctl("get", KEY)


def test_auth_disable_ends_what_is_open(world, member):
    host, later = member.host, "later-value"
    host.ctl("auth", "init", "--with-password", stdin="root-password\n")
    login = host.call("auth/authenticate", {"name": "root", "password": "root-password"})
    member.token = {"Authorization": login["token"]}
    agent = world.agent(member.url("client"), *member.login, *world.login("root"), "--give-up-after=5m")
    streams = [world.spawn(*member.command("watch", KEY, "--from-revision=1"))]
    streams.append(world.spawn(*member.command("log", "--follow", "--prefix", KEY)))
    for stream in streams:
        eventually(lambda stream=stream: KEY in stream.log())
    local = world.spawn(BUILD / "cfgctl", "--endpoints", host.socket, "watch", KEY, "--from-revision=1")
    lease = host.call("lease/grant", {"TTL": 600})["ID"]
    gateway = member.https("/v3/watch", {"create_request": RANGE})
    assert b"created" in gateway.readline()
    zookeeper = eventually(lambda: watch_node(member))
    token = {"X-Consul-Token": "root:root-password"}
    index = host.http("GET", f"/v1/kv{KEY}", headers=token).index

    with ThreadPoolExecutor() as pool:
        queries = [pool.submit(host.http, "GET", f"/v1/kv{KEY}?index={index}", None, own) for own in (token, {})]
        host.call("lock/lock", {"name": "cXVldWU=", "lease": host.call("lease/grant", {"TTL": 600})["ID"]})
        waiting = pool.submit(member.https, "/v3/lock/lock", {"name": "cXVldWU=", "lease": lease})
        eventually(lambda: len(host.ctl("get", "--prefix", "queue", "--keys-only").split()) == 2)
        assert NEXT_STEP in member.remote("auth", "disable")
        host.ctl("put", KEY, f'"{later}-{VALUE}"')
        texts = [query.result().text for query in queries] + [waiting.result().read().decode()]
    texts.append(gateway.read().decode())
    for stream in streams:
        stream.wait(PATIENCE_SECS)
    texts += [stream.log() for stream in streams]
    assert [text for text in texts if NEXT_STEP not in text or later in text] == []
    assert receive(zookeeper) == b""
    eventually(lambda: later in local.log())
    assert_closed(member)

    eventually(lambda: agent.request("GET", "/health").status == 503)
    read = f"echo (new Cfgstore\\Client())->get('{KEY}');"
    assert agent.php(read, f"cfgstore.endpoints={agent.socket}") == VALUE
    host.ctl("auth", "init")
    eventually(lambda: later in agent.php(read, f"cfgstore.endpoints={agent.socket}"))


def test_a_backup_without_users_is_restored_closed(world):
    source, backup = world.store(), world.dir / "backup.db"
    source.ctl("put", KEY, f'"{VALUE}"')
    source.ctl("snapshot", "save", backup)
    member = Member(world, "a", "127.0.0.1")
    place = "--data-dir", member.host.dir, "--name=a", f"--initial-cluster=a={member.url('peer')}"
    run(BUILD / "cfgctl", "snapshot", "restore", backup, *place)
    member.host.start()
    assert NEXT_STEP in member.remote("get", KEY)
    member.host.ctl("auth", "init")
    member.host.restart()
    assert VALUE in member.remote("get", KEY)
