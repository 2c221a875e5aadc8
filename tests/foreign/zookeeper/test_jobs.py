"""Programs that do their work against three members. A job ends at its first failure."""
import subprocess

import pytest

from foreign.zookeeper.ensemble import HERE, Dialogue, Ensemble, class_path, equal, java, needs
from foreign.zookeeper.wire import Connection, Op
from harness import ROOT, eventually, kill_group

pytestmark = pytest.mark.isolated

PROGRAMS = HERE / "programs"
URL_NODE = "/config/database/url"


class ZkCli(Dialogue):
    """Runs the class that zkCli.sh starts. Maven Central has the class but not the script."""

    def __init__(self, world, ensemble):
        super().__init__(world, java(
            class_path("zookeeper"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
            "org.apache.zookeeper.ZooKeeperMain", "-server", ensemble.address, "-waitforconnection",
        ), stderr=subprocess.STDOUT)
        self.output("printwatches off")

    def output(self, command):
        # Without a terminal there is no prompt, so the version marks the end of the output.
        self.send(f"{command}\nversion")
        lines = []
        while not (line := self.receive()).startswith("ZooKeeper CLI version"):
            lines.append(line)
        return "\n".join(lines)

    def expect(self, command, expected=""):
        """Repeats the command after a lost connection, as a user would. An earlier attempt may have succeeded."""
        output = self.output(command)
        while "ConnectionLoss" in output:
            output = self.output(command).replace("Node already exists:", "Created")
        equal(output, expected)


@needs("zookeeper")
def test_clients(world):
    ensemble = Ensemble(world)
    cli = ZkCli(world, ensemble)
    cli.expect('create /config ""', "Created /config")
    cli.expect('create /config/database ""', "Created /config/database")
    cli.expect(f'create {URL_NODE} "jdbc:mysql://localhost:3306/shop"', f"Created {URL_NODE}")
    cli.expect(f"get {URL_NODE}", "jdbc:mysql://localhost:3306/shop")
    cli.expect("create -e /session alive", "Created /session")
    source = ROOT / "examples/java/WatchConfig.java"
    example = Dialogue(world, java(class_path("zookeeper"), source, ensemble.address, URL_NODE))
    equal(example.receive(), "read jdbc:mysql://localhost:3306/shop")

    def exchange(name):
        url = f"jdbc:mysql://{name}/shop"
        cli.expect(f'set {URL_NODE} "{url}"')
        cli.expect(f"get {URL_NODE}", url)
        cli.expect("ls /config/database", "[url]")
        cli.expect("get /session", "alive")
        equal(example.receive(), f"changed to {url}")
        equal(example.ask(f"{url}2"), f"changed to {url}2")

    exchange("healthy")
    for outage in ensemble.outages():
        exchange(outage)
    example.finish()


def broker_epoch(ensemble):
    """Returns the czxid of the broker's ephemeral node, or 0 if the node does not exist."""
    connection = Connection(ensemble.leader().port)
    stat = connection.call(Op.exists, "/kafka/brokers/ids/1", False).body
    connection.call(Op.closeSession)
    return stat.czxid if stat else 0


def start_broker(world, ensemble):
    broker = world.spawn(*java(
        class_path("kafka"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "kafka.Kafka",
        PROGRAMS / "kafka.properties", "--override", f"zookeeper.connect={ensemble.address}/kafka",
    ), stdout=None, stderr=None)
    return broker, eventually(lambda: broker_epoch(ensemble), "the broker to register")


@pytest.mark.long
@needs("kafka")
def test_kafka(world):
    ensemble = Ensemble(world)
    broker, epoch = start_broker(world, ensemble)
    client = Dialogue(world, java(
        class_path("kafka"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", PROGRAMS / "KafkaJob.java"
    ))

    def do(topic, *commands):
        for command in commands:
            equal(client.ask(f"{command} {topic}"), "done")

    do("kept", "create", "write", "read")

    client.send("create in-flight")
    for outage in ensemble.outages():
        if outage == "leader-killed":
            equal(client.receive(), "done")
            do("in-flight", "write", "read", "delete")
        do(outage, "create", "write", "read", "delete")
    equal(eventually(lambda: broker_epoch(ensemble), "the broker's node"), epoch)

    kill_group(broker)
    eventually(lambda: not broker_epoch(ensemble), "the broker's session to expire")
    _, next_epoch = start_broker(world, ensemble)
    assert next_epoch > epoch, f"the broker's epoch went from {epoch} to {next_epoch}"
    do("kept", "read", "delete")
    do("restarted", "create", "write", "read", "delete")
    client.finish()


def program(world, profile, source, *options):
    """Runs a program that checks its own results."""
    command = java(class_path(profile), *options, PROGRAMS / source, Ensemble(world).address)
    equal(world.spawn(*command, stdout=None, stderr=None).wait(), 0)


@pytest.mark.long
@needs("solr")
def test_solr(world):
    program(world, "solr", "SolrJob.java", f"-Dfiles={PROGRAMS / 'solr'}")


@pytest.mark.long
@needs("hbase")
def test_hbase(world):
    packages = "java.nio", "sun.nio.ch", "java.lang", "jdk.internal.misc"
    program(world, "hbase", "HBaseJob.java", *(f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in packages))


@pytest.mark.long
@needs("helix")
def test_helix(world):
    program(world, "helix", "HelixJob.java")
