"""Tries each cell of SECURITY.md's table of actors on a new installation of the packages.

The table is the only source of the expectations. The installation goes through three stages: a store with one key, a
host with sites, and a cluster.
"""

import re

import pytest
from features.environments.packaged_sites import CFGCTL, add_sites, install
from guides.hosts import HOSTS, Hosts
from guides.pages import text_of
from guides.second_host import TOKEN
from operations.secure.actors import Cfgctl, Consul, Gateway, Php, Refused, Target, User, Znodes

pytestmark = pytest.mark.isolated
LOOPBACK, BEYOND = "127.0.0.1", HOSTS["a"]
# The shop has a unix user of its own, the blog runs as the web server's user, and the CRM runs elsewhere.
SHOP, BLOG, CRM = ENVIRONMENTS = "shop/prod", "blog/prod", "crm/prod"
OUTSIDE = None
SITES = {environment: environment.split("/")[0] for environment in ENVIRONMENTS}
TARGETS = {
    "keys": [Target(environment, "limit", "limit") for environment in (OUTSIDE, *ENVIRONMENTS)],
    "variables": [Target(name, "DB_HOST", f"host-of-{site}", is_variable=True) for name, site in SITES.items()],
    "secrets": [Target(name, "DB_PASSWORD", f"secret-of-{site}", is_variable=True) for name, site in SITES.items()],
}
PORTS = {"CLIENT": 2379, "CONSUL": 8500, "ZOOKEEPER": 2181}
CONSOLES = f"http://{LOOPBACK}:2390", f"https://{BEYOND}:2391"
TLS = "/etc/cfgstore/tls"
SUCCEEDS, REFUSED = "succeeds", "is refused"


def read_table():
    """Returns each actor's cells by their headings. Links count as their text."""
    text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text_of("SECURITY.md#who-may-do-what"))
    head, _, *rows = ([cell.strip() for cell in line.split("|")] for line in re.findall(r"^\|(.*)\|$", text, re.M))
    return {actor: dict(zip(head[1:], cells, strict=True)) for actor, *cells in rows}


def scope(cell, own):
    """Returns the environments that a cell allows to an actor whose site has the environment `own`."""
    everything = {OUTSIDE, *ENVIRONMENTS}
    return {
        "yes": everything,
        "no": set(),
        "own": {own},
        "shared": everything - ({SHOP, BLOG} - {own}),
        "outside": {OUTSIDE},
    }[cell]


def outcome_of(call, *arguments):
    try:
        call(*arguments)
    except Refused:
        return REFUSED
    except AssertionError as error:
        return f"fails with {error}"
    return SUCCEEDS


def read(client, target):
    value = client.read(target)
    assert target.text in value, f"the value {value!r}"


class Table:
    """Compares what the actors can do with the table, and collects the differences."""

    def __init__(self):
        self.rows, self.differences = read_table(), []
        self.untried = {(actor, column) for actor, cells in self.rows.items() for column in cells}
        self.has_environments = False

    def check(self, actor, *clients, own=None):
        for column, cell in self.rows[actor].items():
            if cell == "–":
                self.untried.discard((actor, column))
            for client in clients:
                for attempt, is_allowed, outcome in self.attempts(client, column, cell, own):
                    self.untried.discard((actor, column))
                    if outcome != (SUCCEEDS if is_allowed else REFUSED):
                        self.differences.append(f"{actor}, {column}: {cell}, but {attempt} {outcome} ({client})")

    def attempts(self, client, column, cell, own):
        """Yields each attempt that the client can make, whether the cell allows it, and its outcome."""
        if column == "administer":
            # cfgstore serves none of Consul's and ZooKeeper's calls for administration.
            if hasattr(client, "administration"):
                for name, call in client.administration(SHOP if self.has_environments else None).items():
                    yield name, {"yes": True, "no": False}[cell], outcome_of(call)
            return

        verb, kind = column.split()
        if not hasattr(client, verb):
            return
        for target in TARGETS[kind]:
            if self.has_environments or target.environment is OUTSIDE:
                outcome = outcome_of(read, client, target) if verb == "read" else outcome_of(client.write, target)
                yield target.key, target.environment in scope(cell, own), outcome


def add_users(host, *names):
    """Each user gets a folder for the files that it saves."""
    for name in names:
        host.run(f"id {name} || useradd -lU {name}; install -d -o {name} /var/homes/{name}")


def local_clients(host, name):
    return Cfgctl(User(host, name)), Php(User(host, name))


def port_clients(user, address):
    etcd, consul, zookeeper = (f"http://{address}:{port}" for port in PORTS.values())
    return Cfgctl(user, etcd), Gateway(user, etcd), Consul(user, consul), Znodes(user, zookeeper)


def restart(host, *settings):
    host.path("/etc/cfgstore/member.env").write_text("".join(f"{setting}\n" for setting in settings))
    host.run(f"systemctl restart cfgstored; {CFGCTL} put /limit limit")


def port_settings():
    urls = [f"ETCD_LISTEN_{name}_URLS=http://{LOOPBACK}:{port},http://{BEYOND}:{port}" for name, port in PORTS.items()]
    console = f"ETCD_LISTEN_CONSOLE_URLS={','.join(CONSOLES)}"
    return *urls, console, f"ETCD_CERT_FILE={TLS}/web.crt", f"ETCD_KEY_FILE={TLS}/web.key"


def move_sites(host):
    add_sites(host, {"shop": "anna", "blog": "www-data"})
    host.run(f"""{CFGCTL} env setup {SHOP} /var/www/shop --yes; {CFGCTL} env setup {BLOG} /var/www/blog --yes
        {CFGCTL} env link {SHOP} /var/www/shop --unix-writer deployer
        {CFGCTL} env create {CRM}; {CFGCTL} env set {CRM} DB_HOST=host-of-crm DB_PASSWORD=secret-of-crm""")
    host.run("\n".join(f"{CFGCTL} put {target.key} {target.text}" for target in TARGETS["keys"]))


def check_unix_users(table, host):
    table.check("root on a single host or a member", *local_clients(host, "root"))
    table.check("the web server's user", *local_clients(host, "www-data"), own=BLOG)
    table.check("a site's user", *local_clients(host, "anna"), own=SHOP)
    table.check("a site's `--unix-writer`", *local_clients(host, "deployer"), own=SHOP)
    table.check("another unix user", *local_clients(host, "stranger"))


def test_each_actor_has_the_rights_in_the_table(world):
    table, hosts = Table(), Hosts(world, ["a", "web1", "web2"])
    host, web1, web2 = (install(hosts, name) for name in ("a", "web1", "web2"))
    add_users(host, "root", "www-data", "anna", "deployer", "stranger", "admin")
    add_users(web1, "root", "stranger")
    add_users(web2, "root")
    host.run("usermod -aG cfgstore admin")
    near, far = User(host, "stranger"), User(web1, "stranger")
    consoles = [Gateway(user, url) for user, url in zip((near, far), CONSOLES, strict=True)]

    # The packages open no port.
    host.run("ss --no-header --listening --tcp --udp", "")
    host.run(f"cfgctl tls init --dir {TLS} --member web={BEYOND}; chown -R cfgstore {TLS}")
    restart(host, *port_settings())
    table.check("anonymous on loopback, before the first environment", *port_clients(near, LOOPBACK))
    table.check("anonymous beyond loopback", *port_clients(far, BEYOND))
    table.check("anonymous at the console, on any address", *consoles)

    move_sites(host)
    table.has_environments = True
    check_unix_users(table, host)
    table.check("the group `cfgstore` on a single host", *local_clients(host, "admin"))
    table.check("anonymous on loopback", *port_clients(near, LOOPBACK))
    table.check("anonymous beyond loopback", *port_clients(far, BEYOND))
    table.check("anonymous at the console, on any address", *consoles)
    restart(host, *port_settings(), "ETCD_ALLOW_ANONYMOUS=true")
    table.check("anonymous with `--allow-anonymous`", *port_clients(far, BEYOND))

    restart(host)
    _, default_token = TOKEN.findall(host.run(f"{CFGCTL} cluster create --address {BEYOND}"))
    (site_token,) = set(TOKEN.findall(host.run(f"{CFGCTL} token create host --env {SHOP}")))
    web1.run(f"echo {default_token} | {CFGCTL} join -")
    web2.run(f"echo {site_token} | {CFGCTL} join -")
    web1.run("install -m 644 /var/lib/cfgstore/cluster/ca.crt /var/homes/")
    check_unix_users(table, host)
    table.check("an application host, even its root", *local_clients(web1, "root"))
    table.check("an application host with `--env`", *local_clients(web2, "root"), own=SHOP)
    client_port = f"https://{BEYOND}:2379"
    table.check("anonymous at a cluster's client port", Cfgctl(far, client_port), Gateway(far, client_port))
    for console, options in zip(consoles, ("", f"--cert-file {TLS}/web.crt --key-file {TLS}/web.key"), strict=True):
        host.run(f"{CFGCTL} ui enable {console.url} {options}")
        table.check("anonymous at the console, on any address", console)

    assert not table.differences, "\n".join(table.differences)
    assert not table.untried
