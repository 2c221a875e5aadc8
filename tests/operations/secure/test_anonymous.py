"""What each kind of port gives a client without a login or a certificate while authentication is off."""

import re

import harness
import pytest
from compat.workspace import b64
from compat.zookeeper import ZooKeeper
from harness import BUILD, PATIENCE_SECS, environment, eventually, free_port, request, run

# Only in a network of its own may a server listen on all addresses.
pytestmark = pytest.mark.isolated
VARIABLE, OPEN = "ETCD_ALLOW_ANONYMOUS=true", {"ETCD_ALLOW_ANONYMOUS": "true"}
ENV, PASSWORD, DB_HOST = "shop/prod", "correct-horse", "/shop/prod/env/DB_HOST"


class Ports:
    """A store with every protocol, and an ordinary key. Its clients connect through loopback."""

    def __init__(self, world, address, *flags, variables=None):
        ports = {name: free_port() for name in ("client", "consul", "zookeeper", "dns")}
        schemes = dict.fromkeys(ports, "http") | {"dns": "udp"}
        urls = [f"--listen-{name}-urls={schemes[name]}://{address}:{port}" for name, port in ports.items()]
        self.host = world.host("store", *urls, "--bcrypt-cost=4", *flags, variables=variables).start()
        self.url, self.host.consul, self.zookeeper, _ = (f"http://127.0.0.1:{port}" for port in ports.values())
        self.host.dns, self.zookeeper_port = f"udp://127.0.0.1:{ports['dns']}", ports["zookeeper"]
        self.host.ctl("put", "/limit", "1")
        self.host.ctl("service", "register", "web", "--address=10.9.9.9", "--port=80")

    def ctl(self, *arguments):
        return run(BUILD / "cfgctl", "--timeout=60", "--endpoints", self.url, *arguments, check=False)

    def etcdctl(self, *arguments):
        done = run("etcdctl", "--command-timeout=60s", "--endpoints", self.url, *arguments, check=False)
        return done.stdout + done.stderr

    def post(self, route, **body):
        return request("POST", f"{self.url}/v3/{route}", body)

    def word(self, word):
        with harness.connect(self.zookeeper_port) as connection:
            connection.sendall(word.encode())
            return connection.makefile().read()

    def assert_refuses(self, reason):
        answers = [self.ctl("get", "/limit").stderr, self.ctl("auth", "init").stderr]
        answers += self.etcdctl("put", "/limit", "2"), self.post("kv/range", key=b64("/limit")).text, self.word("srvr")
        assert [answer for answer in answers if reason not in answer] == []
        client = ZooKeeper()
        assert not client.connect(self.zookeeper)
        client.socket.close()
        assert self.host.http("GET", "/v1/kv/limit").status == 403 and "REFUSED" in self.host.dig("web.service.consul")
        assert [request("GET", self.url + path).status for path in ("/health", "/metrics")] == [200, 200]
        assert self.word("ruok") == "imok"

    def assert_serves(self):
        assert self.etcdctl("put", "/by-etcdctl", "1") == "OK\n" and self.ctl("get", "/limit").stdout == "1\n"
        assert self.ctl("lock", "job", "--", "true").returncode == 0
        assert self.host.http("PUT", "/v1/kv/by-consul", "1").json() is True
        assert self.host.http("GET", "/v1/kv/limit?raw").text == "1"
        eventually(lambda: "10.9.9.9" in self.host.dig("web.service.consul"))
        client = ZooKeeper.session(self.zookeeper)
        with client.socket:
            client.set("/by-etcdctl", "2")


def declare(host):
    host.ctl("env", "create", ENV)
    host.ctl("env", "set", ENV, "DB_HOST=db1", f"DB_PASSWORD={PASSWORD}")


def assert_consul_hides_the_environment(host):
    eventually(lambda: host.http("GET", f"/v1/kv{DB_HOST}").status == 403)
    listed = host.http("GET", "/v1/kv/?recurse").text
    assert "limit" in listed and "DB_HOST" not in listed
    for method, path in ("PUT", DB_HOST), ("DELETE", "/?recurse"):
        assert host.http(method, f"/v1/kv{path}", '"elsewhere"').status == 403
    assert host.http("PUT", "/v1/kv/by-consul", "1").json() is True


def test_ports_beyond_loopback_are_locked_until_they_need_a_login(world):
    ports = Ports(world, "0.0.0.0")
    ports.assert_refuses(VARIABLE)
    host = ports.host
    for text in host.log(), host.ctl("status"), host.http("GET", "/v1/kv/limit").text:
        assert VARIABLE in text
    host.enable_auth()
    assert ports.ctl("--user=root:root-password", "get", "/limit").stdout == "1\n"
    assert VARIABLE not in host.ctl("status")
    host.ctl("auth", "disable")
    ports.assert_refuses(VARIABLE)


def test_the_ports_of_an_agent_are_locked(world):
    member, port = world.store("--listen-client-urls=http://127.0.0.1:0"), free_port()
    member.ctl("put", "/limit", "1")
    agent = world.agent(member.url, f"--listen-consul-urls=http://0.0.0.0:{port}")
    url = f"http://127.0.0.1:{port}/v1/kv/limit?raw"
    eventually(lambda: VARIABLE in request("GET", url).text)
    assert VARIABLE in agent.log()
    agent.variables |= OPEN
    agent.restart()
    eventually(lambda: request("GET", url).text == "1")


def test_a_certificate_is_enough_but_an_agent_lends_it_to_nobody(world):
    store = world.store(*world.certificate_port("0.0.0.0"))
    declare(store)
    url = store.url.replace("0.0.0.0", "127.0.0.1")
    etcdctl = "etcdctl", "--command-timeout=60s", "--endpoints", url, *world.certificate()
    run(*etcdctl, "put", "/limit", "1")
    run(*etcdctl, "compact", "2")
    assert VARIABLE not in store.log()
    agent = world.agent(url, *world.certificate(), *harness.CONSUL)
    assert agent.ctl("env", "get", ENV, "DB_HOST") == "db1\n"
    assert_consul_hides_the_environment(agent)


@pytest.mark.parametrize(("address", "variables"), [("127.0.0.1", {}), ("0.0.0.0", OPEN)], ids=["loopback", "allowed"])
def test_an_environment_leaves_only_the_ordinary_keys(world, address, variables):
    ports = Ports(world, address, variables=variables)
    host = ports.host
    ports.assert_serves()
    assert ports.ctl("user", "add", "root:known").returncode == 0
    lease = ports.post("lease/grant", TTL=3600).json()["ID"]
    watch = world.spawn("etcdctl", "--endpoints", ports.url, "watch", "--prefix", "/", "--rev=1")
    eventually(lambda: "/limit" in watch.log())
    zookeeper = ZooKeeper.session(ports.zookeeper)
    world.enter_context(zookeeper.socket)

    declare(host)
    watch.wait(PATIENCE_SECS)
    assert "db1" not in watch.log()
    ports.assert_serves()
    assert ports.post("kv/put", key=b64("/leased"), lease=lease).status == 200
    for command in (
        f"get {DB_HOST}", f"history {DB_HOST}", f"put /{ENV}/limit 1", f"put /{ENV}.state/down true",
        f"env set {ENV} DB_HOST=elsewhere", f"env get {ENV} DB_PASSWORD", "auth enable",
    ):
        done = ports.ctl(*command.split())
        assert done.returncode == 5, (command, done)
    assert "socket" in ports.ctl("env", "set", ENV, "DB_HOST=elsewhere").stderr
    assert ports.post("kv/range", key="AA==", range_end="AA==").status == 403
    for roles in "root", f"cfgstore:site-writer:{ENV}":
        narrowed = request("POST", f"{ports.url}/v3/kv/range", {"key": b64(DB_HOST)}, {"cfgstore-roles": roles})
        assert narrowed.status == 403
    # The table of all calls makes sure that a new one for administrators is refused too.
    table = (harness.ROOT / "core/proto/src/rpc.rs").read_text()
    own = [path.lower() for path in re.findall(r'rpc\("/cfgstore\.v1\.([\w/]+)", Root', table)]
    routes = own + re.findall(r', Root\).*\.json\(&\["([^"]+)"', table)
    assert len(routes) > 50 and [route for route in routes if "anonymous" not in ports.post(route).text] == []

    assert_consul_hides_the_environment(host)
    for call in zookeeper.nodes, zookeeper.delete, lambda path: zookeeper.set(path, '"elsewhere"'):
        with pytest.raises(AssertionError, match="-10[12]"):
            call(DB_HOST)
    with pytest.raises(AssertionError, match="-102"):
        zookeeper.create(f"/{ENV}/limit", "1")
    assert host.ctl("env", "get", ENV, "DB_HOST") == "db1\n" and "false" in host.ctl("auth", "status")

    agent = world.agent(ports.url)
    agent.ctl("put", "/limit", "1")
    assert agent.try_ctl("get", DB_HOST).returncode == 5


def test_an_access_rule_closes_the_ports(world):
    ports = Ports(world, "127.0.0.1", "--local-access=user:61000=site", variables=OPEN)
    ports.assert_refuses("access rules")
    ports.host.enable_auth()
    assert ports.ctl("--user=root:root-password", "get", "/limit").stdout == "1\n"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_an_unverified_peer_port_needs_the_option(world, scheme):
    urls = f"--listen-peer-urls={scheme}://0.0.0.0:2380", f"--initial-advertise-peer-urls={scheme}://127.0.0.1:2380"
    member = world.host("member", *urls, "--peer-auto-tls")
    assert member.start(wait=False).process.wait(PATIENCE_SECS) == 1 and VARIABLE in member.log()
    member.kill()
    member.variables |= OPEN
    member.start().ctl("put", "/limit", "1")


def test_the_variable_counts_beside_a_configuration_file(world):
    url, file = f"http://127.0.0.1:{(port := free_port())}", world.dir / "etcd.yaml"
    file.write_text(f"data-dir: {world.dir}/store\nlisten-client-urls: http://0.0.0.0:{port}\n")
    world.host("store", f"--config-file={file}", variables=OPEN).start()
    assert request("POST", f"{url}/v3/kv/put", {"key": b64("/limit")}).status == 200


def test_a_variable_that_contradicts_an_option_stops_the_start(world):
    variables = environment(ETCD_LISTEN_CLIENT_URLS="https://127.0.0.1:2379", ETCD_NAME="a")
    flags = f"--data-dir={world.dir}/store", "--name=a", "--listen-client-urls=http://127.0.0.1:2379"
    done = run(BUILD / "cfgstored", *flags, env=variables, check=False)
    assert done.returncode == 2 and "ETCD_LISTEN_CLIENT_URLS" in done.stderr and "ETCD_NAME" not in done.stderr
