"""php-fpm with two pools of two workers."""
from foreign.monitoring.servers import HERE, SHIPPED
from harness import ROOT, fpm

# The ports of the pools. The background load uses only the first, so that the second has exact counts.
SHOP, COUNTED = 9000, 9002


def start(world, server):
    config = f"[counted]\nlisten = 127.0.0.1:{COUNTED}\npm = static\npm.max_children = 2\n"
    config += (SHIPPED / "datadog/php-fpm-pool.conf").read_text()
    fpm.Fpm(world, f"cfgstore.endpoints={server.socket}", workers=2, address=SHOP, config=config)
    request(SHOP, "work")


def send(port, query, script=HERE / "app.php"):
    return fpm.send(port, script, query)


def request(*arguments):
    """Sends a request, and returns the body of the response."""
    return fpm.receive(send(*arguments))[1]


def traced_php(server, code):
    """Runs PHP in span 9 of trace 7, with a stand-in for Datadog's tracer."""
    start = f"require '{ROOT}/php-ext/tests/tracers.inc'; Tracers::$datadog = 9; $config = new Cfgstore\\Client();"
    return server.php(start + code, f"cfgstore.endpoints={server.socket}")
