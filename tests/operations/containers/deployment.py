"""A shop in containers, and a load balancer for it."""

import collections
import contextlib
import random
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import PATIENCE_SECS, eventually, fpm
from operations.join.joining import token
from features.releases.shop import PAGE

from operations.containers.containers import ENTRYPOINT, PHP, Container, app_file, php_fpm

SECRET = "swordfish"


class Shop:
    def __init__(self, world, member, *token_options):
        member.ctl("put", "/shop/mode", '"good"')
        member.ctl("env", "create", "shop/prod")
        member.ctl("env", "set", "shop/prod", f"DB_PASSWORD={SECRET}", "--secret")
        rights = "--prefix=/shop/", "--env=shop/prod"
        self.world, self.env = world, {
            "CFGSTORE_JOIN_TOKEN": token(member, "host", "--reusable", "--ttl=365d", *rights, *token_options),
            "CFGSTORE_ENVIRONMENT": "shop/prod",
            "CFGSTORE_START_TIMEOUT": PATIENCE_SECS,
        }
        self.page = app_file(world, "page.php", PAGE.read_text() + "echo ' ', getenv('DB_PASSWORD');")

    def start(self, *command, **options):
        return Container(self.world, *ENTRYPOINT, *command, env=self.env, **options)

    def job(self, code, **options):
        """Runs PHP code in a container of its own, and returns the output without the agent's warnings."""
        command = *PHP, f"-dcfgstore.timeout={PATIENCE_SECS}", "-r", code
        container = self.start(*command, stdout=subprocess.PIPE, text=True, **options)
        output, _ = container.process.communicate(timeout=2 * PATIENCE_SECS)
        assert container.wait() == 0, output + container.log()
        return output

    def jobs(self, code, count, at_once):
        with ThreadPoolExecutor(at_once) as threads:
            return list(threads.map(self.job, [code] * count))


class Web:
    """A container with php-fpm. It is ready as soon as its port is open, so the first request must work too."""

    def __init__(self, shop, **options):
        self.port, command = php_fpm(shop.world)
        self.page, self.container = shop.page, shop.start(*command, **options)
        eventually(lambda: self.container.process.poll() is not None or fpm.connect(self.port).close())
        assert self.container.process.poll() is None, self.container.log()

    def get(self):
        head, body = fpm.receive(fpm.send(self.port, self.page))
        return head + body if "Status:" in head else body

    def stop(self):
        assert self.container.stop(signal.SIGQUIT) == 0, self.container.log()


class Balancer(contextlib.AbstractContextManager):
    """Sends up to 100 requests a second to `webs`, and counts the responses in `pages`."""

    def __init__(self, webs):
        self.webs, self.pages = webs, collections.Counter()
        self.in_flight, self.is_over = threading.Lock(), threading.Event()
        self.sender = ThreadPoolExecutor(1).submit(self.send)

    def send(self):
        choose = random.Random(0).choice
        while not self.is_over.wait(0.01):
            with self.in_flight:
                if self.webs:
                    self.pages[choose(self.webs).get()] += 1

    def stop_oldest(self):
        with self.in_flight:
            oldest = self.webs.pop(0)
        oldest.stop()

    def __exit__(self, *_):
        self.is_over.set()
        self.sender.result()
