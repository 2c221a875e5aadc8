"""The call for administration. tests/conformance has the cases that all languages share."""

import asyncio
import base64

import cfgstore
from .support import TIMEOUT, StoreTest, start_server


def encoded(data):
    return base64.b64encode(data).decode()


class CallTest(StoreTest):
    def test_a_rejected_token_is_replaced_and_the_write_happens_once(self):
        server = start_server(self, "--bcrypt-cost=4")
        root = self.open(server.url, user="root", password="secret", call_timeout=TIMEOUT)
        for name in ["root", "shop"]:
            root.call("auth/user/add", {"name": name, "password": "secret"})
        root.call("auth/user/grant", {"user": "root", "role": "root"})
        root.call("auth/enable")
        self.assertEqual(root.call("auth/user/list")["users"], ["root", "shop"])
        root.call("auth/user/changepw", {"name": "root", "password": "secret"})
        root.call("kv/put", {"key": encoded(b"k")})
        self.assertEqual(root.call("kv/range", {"key": encoded(b"k")})["kvs"][0]["version"], "1")
        with self.assertRaises(cfgstore.Unauthenticated):
            self.open(server.url, call_timeout=TIMEOUT).call("hosts/list")
        # The login counts, although the unix user may do everything.
        with self.assertRaises(cfgstore.Denied):
            self.open(server.socket, user="shop", password="secret", call_timeout=TIMEOUT).call("hosts/list")

    def test_the_sizes_are_limited(self):
        config = self.open(start_server(self).url, call_timeout=3 * TIMEOUT)
        with self.assertRaises(cfgstore.TooLarge):
            config.call("kv/put", {"key": encoded(b"k"), "value": encoded(bytes(4 << 20))})
        # Each change has its value and the previous one.
        for number in range(26):
            config.put_bytes("k", bytes([number]) * (1 << 20))
        with self.assertRaisesRegex(cfgstore.TooLarge, "response of history/changes"):
            config.call("history/changes", {"key": encoded(b"k")})
        messages = config.call("history/changes", {"key": encoded(b"k"), "limit": 2})
        self.assertEqual(sum(len(message.get("changes", [])) for message in messages), 2)

    def test_a_coroutine_and_a_store_in_the_process(self):
        self.assertIn("retention", asyncio.run(self.config.aio.call("history/listretention")))
