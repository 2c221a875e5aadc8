"""Servers on the standard ports, which the shipped files name. They need a network namespace."""
import functools
import threading
from pathlib import Path

import yaml

import harness

HERE = Path(__file__).resolve().parent
SHIPPED = harness.ROOT / "deploy/monitoring"
FETCH = HERE / "fetch.sh"
TOOLS = harness.FOREIGN / "monitoring"
PROMTOOL = TOOLS / "prometheus/usr/bin/promtool"
# Datadog's packages are installed without bytecode, and take seconds to compile.
WITH_BYTECODE = {"PYTHONDONTWRITEBYTECODE": ""}

# The checks are costly, and Prometheus scrapes no more often.
eventually = functools.partial(harness.eventually, pause=2)


def background(function):
    threading.Thread(target=function, daemon=True).start()


def rules():
    return yaml.safe_load((SHIPPED / "prometheus/cfgstore.rules.yaml").read_text())["groups"][0]["rules"]


def texts(pattern):
    found = [path.read_text() for path in SHIPPED.glob(pattern)]
    assert found, pattern
    return found


def equal(actual, expected):
    assert actual == expected, f"got {actual}, expected {expected}"


def fetch(url, body=None, headers=None):
    response = harness.request("GET" if body is None else "POST", url, body, headers)
    assert response.status == 200, f"{url}: {response.status} {response.text}"
    return response.body


def samples(url):
    """Returns the values of a metrics page by series, such as 'name{label="value"}'."""
    lines = (line.rpartition(" ") for line in fetch(url).decode().splitlines() if not line.startswith("#"))
    return {series: float(value) for series, _, value in lines}


class Server(harness.Host):
    """A cfgstored with the address 127.0.0.NUMBER."""

    def __init__(self, world, number, *flags):
        self.client_url = f"http://127.0.0.{number}:2379"
        self.instance = f"127.0.0.{number}:2381"
        self.page = f"http://{self.instance}/metrics"
        super().__init__(world.dir / f"host{number}", [f"--listen-metrics-urls=http://{self.instance}", *flags])
        self.links = world.dir / f"links{number}"
        self.variables = {"CFGSTORE_LINKS": str(self.links)}
        world.callback(self.remove)
        self.start(wait=False)

    def ready(self):
        super().ready()
        harness.eventually(lambda: fetch(f"http://{self.instance}/health"))
        return self

    def __getitem__(self, series):
        page = samples(self.page)
        assert series in page, f"{self.name} does not report {series}"
        return page[series]


def pushed(lines):
    """Returns the series in DogStatsD lines, in the form of datadog.py's `collect`."""
    return {
        (line.split(":")[0], line.split("|")[1], frozenset(line.partition("|#")[2].split(",")))
        for line in list(lines)
        if not line.startswith("_e{")
    }


def tag_names(tags):
    return {tag.split(":")[0] for tag in tags}
