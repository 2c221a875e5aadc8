"""Consul's API for services: registration, health, the catalogue, blocking queries, data centres and tokens."""

import contextlib
import http.client
import json
import socket
from unittest.mock import ANY
from urllib.parse import urlsplit

import harness
from harness import CONSUL, eventually

PASSING = {"TTL": "1h", "Status": "passing"}


class Api:
    def __init__(self, host, token=None):
        self.host, self.headers = host, {"X-Consul-Token": token} if token else {}

    def call(self, method, path, body=None):
        return self.host.http(method, f"/v1/{path}", body, self.headers)

    def get(self, path):
        return self.call("GET", path).json()

    def index(self, path):
        return self.call("GET", path).index

    def put(self, path, body=None):
        response = self.call("PUT", f"agent/{path}", body)
        assert (response.status, response.body) == (200, b""), f"{path}: {response.status} {response.text}"

    def register(self, name, instance=None, **fields):
        self.put("service/register", {"Name": name, "ID": instance, **fields})

    def ids(self, query):
        return [entry["Service"]["ID"] for entry in self.get(f"health/service/{query}")]

    def checks(self, name):
        return {check["CheckID"]: check["Status"] for check in self.get(f"health/checks/{name}")}

    def watch(self, case, path):
        """Sends a blocking query with the present index. The result waits for its index and its body."""
        seen = self.index(path)
        connection = http.client.HTTPConnection(urlsplit(self.host.consul).netloc, timeout=harness.PATIENCE_SECS)
        case.enterContext(contextlib.closing(connection))
        connection.request("GET", f"/v1/{path}{'&' if '?' in path else '?'}index={seen}", headers=self.headers)
        # The server accepts connections in their order, so it has this one before the caller goes on.
        self.get("agent/self")

        def answer():
            response = connection.getresponse()
            return int(response.headers["X-Consul-Index"]) > seen, json.loads(response.read())

        return answer


def assert_refused(response, status, text):
    assert response.status == status and text in response.text, f"{response.status} {response.text}"
    assert response.headers["Content-Type"].startswith("text/plain")


class OneHost(harness.SharedCase):
    """Each test has services of its own."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.api = Api(cls.world.store(*CONSUL, "--service-host", "web1"))

    def test_an_instance_is_the_same_in_every_list(self):
        api, weights = self.api, {"Passing": 3, "Warning": 2}
        api.register("Shop", "shop/1", Port=80, Tags=["a"], Meta={"k": "v"}, Weights=weights, Check=PASSING)
        service = {"ID": "shop/1", "Service": "Shop", "Tags": ["a"], "Address": "", "Meta": {"k": "v"}, "Port": 80}
        service |= {"Weights": weights, "EnableTagOverride": False}
        self.assertEqual(api.get("agent/services")["shop/1"], service)
        self.assertEqual(api.get("agent/service/shop/1"), service | {"ContentHash": ANY})
        (entry,) = api.get("health/service/sHOP")
        revision = api.index("health/service/shop")
        self.assertEqual(entry["Service"], service | {"CreateIndex": revision, "ModifyIndex": revision})
        self.assertEqual([entry["Node"][field] for field in ("Node", "Address")], ["web1", "127.0.0.1"])
        self.assertEqual([check["CheckID"] for check in entry["Checks"]], ["serfHealth", "service:shop/1"])
        for path in "checks/shop", "node/WEB1", "state/passing", "state/any":
            self.assertIn(entry["Checks"][1], api.get(f"health/{path}"))
        self.assertNotIn(entry["Checks"][1], api.get("health/state/critical"))
        (flat,) = api.get("catalog/service/shop")
        self.assertEqual([flat[f"Service{field}"] for field in ("ID", "Port", "Meta")], ["shop/1", 80, {"k": "v"}])
        self.assertEqual(api.get("catalog/services")["Shop"], ["a"])
        self.assertEqual(api.get("catalog/nodes"), [entry["Node"]])
        self.assertEqual(api.get("catalog/node/web1")["Services"]["shop/1"], entry["Service"])
        self.assertIn("shop/1", api.host.ctl("service", "find", "shop"))

    def test_nothing_found_is_an_empty_result_with_the_three_headers(self):
        for path, body in ("health/service/none", []), ("catalog/service/none", []), ("catalog/node/none", None):
            response = self.api.call("GET", path)
            self.assertEqual((response.json(), response.index > 0), (body, True))
            headers = [response.headers[f"X-Consul-{name}"] for name in ("KnownLeader", "LastContact")]
            self.assertEqual(headers, ["true", "0"])

    def test_tags_and_states_select_instances(self):
        api = self.api
        api.register("pick", "p1", Tags=["a", "B"])
        api.register("pick", "p2", Tags=["a"], Check={"TTL": "1h", "Status": "warning"})
        api.register("pick", "p3", Check={"TTL": "1h"})
        for query, expected in {
            "": "p1 p2 p3", "passing": "p1", "passing=false": "p1 p2 p3", "tag=a": "p1 p2", "tag=a&tag=b": "p1",
            "node-meta=a:b": "", "near=_agent&cached&stale&dc=dc1&filter=": "p1 p2 p3",
        }.items():
            self.assertEqual(api.ids(f"pick?{query}"), expected.split(), query)

    def test_a_ttl_check_follows_its_heartbeats_and_only_a_new_state_is_a_change(self):
        api, check = self.api, "service:beat/1"
        api.register("beat", "beat/1", Check={"TTL": "1h"})
        self.assertEqual(api.checks("beat"), {check: "critical"})
        for verb, status in ("warn", "warning"), ("fail", "critical"), ("pass", "passing"):
            api.put(f"check/{verb}/{check}")
            self.assertEqual(api.checks("beat"), {check: status})
        index = api.index("health/service/beat")
        api.put(f"check/pass/{check}?note=all+well")
        self.assertEqual(api.get("agent/checks")[check]["Output"], "all well")
        api.register("beat", "beat/1", Check={"TTL": "1h"})
        self.assertEqual((api.index("health/service/beat"), api.checks("beat")), (index, {check: "passing"}))
        api.put(f"check/update/{check}", {"status": "critical", "output": "full"})
        self.assertEqual((api.ids("beat?passing"), api.get("agent/checks")[check]["Output"]), ([], "full"))

    def test_checks_are_added_kept_replaced_and_removed(self):
        api = self.api
        api.register("multi", Checks=[PASSING, PASSING])
        api.put("check/register", {"Name": "disk", "ServiceID": "multi", "TTL": "1h"})
        api.put("check/warn/disk")
        api.register("multi", Checks=[PASSING, PASSING])
        api.put("check/deregister/service:multi:2")
        self.assertEqual(api.checks("multi"), {"disk": "warning", "service:multi:1": "passing"})
        api.put("service/register?replace-existing-checks=true", {"Name": "multi", "Check": PASSING})
        self.assertEqual(api.checks("multi"), {"service:multi": "passing"})
        for path in ["service/deregister/multi"] * 2 + ["check/deregister/service:multi"]:
            api.put(path)
        api.put("check/deregister/_service_maintenance:multi")
        self.assertEqual(api.ids("multi"), [])

    def test_a_tcp_check_follows_its_port(self):
        with socket.create_server(("127.0.0.1", harness.free_port())) as server:
            self.api.register("port", Check={"TCP": f"127.0.0.1:{server.getsockname()[1]}", "Interval": "1s"})
            eventually(lambda: self.api.ids("port?passing"))
        eventually(lambda: self.api.checks("port") == {"service:port": "critical"})

    def test_maintenance_is_one_more_critical_check(self):
        api = self.api
        api.register("rest")
        for end in "service/maintenance/rest?enable=false", "check/deregister/_service_maintenance:rest":
            api.put("service/maintenance/rest?enable=true&reason=new+disk")
            (check,) = api.get("health/checks/rest")
            self.assertEqual((check["CheckID"], check["Notes"]), ("_service_maintenance:rest", "new disk"))
            self.assertEqual(api.ids("rest?passing"), [])
            api.put(end)
            self.assertEqual(api.ids("rest?passing"), ["rest"])

    def test_a_query_wakes_for_each_change_of_its_own_service_only(self):
        api = self.api
        for number, (change, count) in enumerate((
            (lambda: api.register("wake", Check=PASSING), 1),
            (lambda: api.put("check/fail/service:wake"), 0),
            (lambda: api.put("check/pass/service:wake"), 1),
            (lambda: api.put("service/deregister/wake"), 0),
        )):
            answer = api.watch(self, "health/service/wake?passing")
            api.register(f"unrelated{number}")
            api.call("PUT", "kv/unrelated", str(number))
            change()
            has_moved, entries = answer()
            self.assertEqual((has_moved, len(entries)), (True, count), number)

    def test_lists_of_all_services_wake_for_a_removal(self):
        self.api.register("leaving", Check=PASSING)
        answers = [self.api.watch(self, path) for path in ("catalog/services", "health/state/any", "catalog/node/web1")]
        self.api.put("service/deregister/leaving")
        for has_moved, body in (answer() for answer in answers):
            self.assertEqual((has_moved, "leaving" in str(body)), (True, False))

    def test_a_query_ends_with_its_time_or_with_an_index_that_is_not_the_present_one(self):
        self.api.register("calm")
        index = self.api.index("health/service/calm")
        for query in f"index={index}&wait=50ms", f"index={index - 1}", "index=0", "wait=10m", f"index={index + 999}":
            response = self.api.call("GET", f"health/service/calm?{query}")
            self.assertEqual((response.index, len(response.json())), (index, 1), query)

    def test_the_host_describes_itself(self):
        config = self.api.get("agent/self")["Config"]
        self.assertEqual((config["NodeName"], config["Datacenter"]), ("web1", "dc1"))
        self.assertEqual([member["Name"] for member in self.api.get("agent/members")], ["web1"])
        self.assertEqual(self.api.get("status/peers"), [self.api.get("status/leader")])

    def test_answers_have_the_fields_that_the_client_for_java_demands(self):
        versions = {kind + end for kind in ("Protocol", "Delegate") for end in ("Min", "Max", "Cur")}
        for member in self.api.get("agent/self")["Member"], *self.api.get("agent/members"):
            self.assertLess(versions, member.keys())
        hashes = []
        for port in 1, 2, 1:
            self.api.register("hashed", Port=port)
            hashes.append(self.api.get("agent/service/hashed")["ContentHash"])
        self.assertEqual([hashes.index(one) for one in hashes], [0, 1, 0])

    def test_a_ttl_may_be_below_a_second(self):
        self.api.register("brief", Check={"TTL": "100ms", "Status": "passing"})
        eventually(lambda: self.assertIn("for 100ms", self.api.get("agent/checks")["service:brief"]["Output"]))

    def test_a_call_that_is_not_supported_gets_the_reason(self):
        for call, status, text in (
            ("GET connect/ca/roots", 501, "service mesh"),
            ("GET acl/tokens", 501, "USER:PASSWORD"),
            ("PUT catalog/register", 501, "agent/service/register"),
            ("GET agent/health/service/id/a", 501, "agent/checks"),
            ("GET peering/a", 501, "no peering"),
            ("GET health/service/a?filter=Service.Port==1", 400, "filter expressions"),
            ("GET agent/services?filter=a", 400, "filter expressions"),
            ("GET health/service/a?ns=other", 400, "namespaces"),
            ("GET catalog/service/a?passing", 400, '"passing" is not supported'),
            ("GET health/service/a?stale&consistent", 400, "conflicting"),
            ("GET health/service/a?index=1&wait=5", 400, "such as 30s"),
            ("GET health/service/a?dc=dc9", 500, "No path to datacenter"),
            ("GET health/service/", 400, "Missing service name"),
            ("GET health/state/fine", 400, "passing, warning or critical"),
            ("GET agent/service/none", 404, "unknown service ID"),
            ("GET nothing", 404, "knows no call"),
            ("GET agent/service/deregister/a", 405, "use PUT"),
            ("POST catalog/services", 405, "use GET"),
            ("PUT agent/check/pass/none", 404, "register its instance"),
            ("PUT agent/service/maintenance/none?enable=true", 404, "none"),
            ("PUT agent/service/maintenance/none", 400, "enable"),
        ):
            with self.subTest(call):
                assert_refused(self.api.call(*call.split()), status, text)

    def test_a_refused_registration_changes_nothing(self):
        api = self.api
        api.register("kept", Check=PASSING | {"CheckID": "taken"})
        before = api.get("agent/services")
        for fields, text in (
            ({"Name": ""}, "Missing service name"),
            ({"Address": "a:80"}, "give the port separately"),
            ({"Kind": "connect-proxy"}, "service mesh"),
            ({"Check": {"Args": ["true"], "Interval": "1s"}}, "--services-dir"),
            ({"Check": {"TTL": "1h", "CheckID": "taken"}}, "taken"),
            ({"Meta": {"a": "x" * 20_000}}, "keep large data in a key"),
        ):
            assert_refused(api.call("PUT", "agent/service/register", {"Name": "refused"} | fields), 400, text)
        assert_refused(api.call("PUT", "agent/check/register", {"Name": "a", "TTL": "1h"}), 400, "ServiceID")
        self.assertEqual(api.get("agent/services"), before)

    def test_web_pages_are_kept_out(self):
        host = self.api.host
        assert_refused(host.http("GET", "/v1/agent/self", headers={"Origin": "http://a.example"}), 403, "web pages")
        assert_refused(host.http("GET", "/v1/agent/self", headers={"Host": "a.example"}), 421, "localhost")


class Cluster(harness.Case):
    def test_hosts_share_the_catalogue_and_keep_it_through_an_outage(self):
        cluster = self.world.cluster(1)
        a, b = (Api(self.world.agent(cluster, *CONSUL, "--service-host", name)) for name in "ab")
        a.register("web", Port=1, Check=PASSING)
        eventually(lambda: b.ids("web"))
        answer = a.watch(self, "catalog/service/web")
        b.register("web", Port=2)
        self.assertEqual([(entry["Node"], entry["ServicePort"]) for entry in answer()[1]], [("a", 1), ("b", 2)])
        self.assertEqual([api.get("agent/services")["web"]["Port"] for api in (a, b)], [1, 2])
        self.assertEqual(a.get("status/peers"), [a.get("status/leader")])
        cluster.kill()
        a.put("check/pass/service:web")
        self.assertEqual(a.ids("web?passing"), ["web", "web"])
        answer = a.watch(self, "health/service/web")
        self.assertEqual(a.host.stop(), 0)
        has_moved, entries = answer()
        self.assertEqual((has_moved, len(entries)), (False, 2))

    def test_another_data_centre_can_be_read_and_watched(self):
        far = Api(self.world.cluster(1, *CONSUL, "--service-host", "far")[0])
        others = f"paris={far.host.url}", f"gone=http://127.0.0.1:{harness.free_port()}"
        api = Api(self.world.store(*CONSUL, *(f"--other-datacenter={other}" for other in others)))
        self.assertEqual(api.get("catalog/datacenters"), ["dc1", "paris", "gone"])
        eventually(lambda: api.get("catalog/nodes?dc=paris") == [])
        answer = api.watch(self, "health/service/web?dc=paris")
        far.register("web")
        (entry,) = answer()[1]
        self.assertEqual((entry["Node"]["Node"], entry["Node"]["Datacenter"], api.ids("web")), ("far", "paris", []))
        assert_refused(api.call("GET", "health/service/web?dc=gone"), 500, "are not known")
        assert_refused(api.call("PUT", "agent/service/register?dc=paris", {"Name": "a"}), 400, "an agent of")


class Tokens(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cluster = cls.world.cluster(1, *CONSUL, "--bcrypt-cost", "4", "--service-host", "member")
        cls.member = cluster[0]
        rights = {"host": {"/services/": "readwrite"}, "pay": {"/services/pay/": "readwrite"}}
        cls.member.enable_auth(rights | {name: {"/services/mail/": "read"} for name in ("guest", "former")})
        cls.member.ctl("user", "grant-role", "host", "guest")
        cls.agent = cls.world.agent(cluster, *CONSUL, *cls.world.login("host"), "--service-role", "guest")
        cls.all = Api(cls.agent, "host:host-password")
        cls.all.register("mail", Check=PASSING)
        cls.all.register("pay", Check=PASSING)

    def test_lists_omit_what_a_caller_may_not_read(self):
        for token, names in ("host:host-password", ["mail", "pay"]), ("pay:pay-password", ["pay"]), (None, ["mail"]):
            api = Api(self.agent, token)
            self.assertEqual([list(api.get(path)) for path in ("catalog/services", "agent/services")], [names] * 2)
            self.assertEqual(api.ids("mail") + api.ids("pay"), names)
            self.assertEqual(list(api.get("agent/checks")), [f"service:{name}" for name in names])
            self.assertEqual([check["ServiceID"] for check in api.get("health/state/any")], ["", *names])

    def test_a_write_needs_the_permission_on_the_instance(self):
        Api(self.agent, "pay:pay-password").put("check/pass/service:pay")
        for api in Api(self.agent, "pay:pay-password"), Api(self.agent):
            for path, body in {
                "service/register": {"Name": "pay", "ID": "mail"},
                "service/deregister/mail": None,
                "service/maintenance/mail?enable=true": None,
                "check/fail/service:mail": None,
                "check/deregister/service:mail": None,
                "check/register": {"Name": "more", "ServiceID": "mail", "TTL": "1h"},
            }.items():
                assert_refused(api.call("PUT", f"agent/{path}", body), 403, "Permission denied")
        self.assertEqual(self.all.checks("mail"), {"service:mail": "passing"})

    def test_a_token_has_three_places_and_stays_out_of_logs(self):
        login = {"name": "pay", "password": "pay-password"}
        token = harness.request("POST", f"{self.member.url}/v3/auth/authenticate", login).json()["token"]
        for host in self.agent, self.member:
            for query, headers in (
                ("?token=pay:pay-password", {}),
                ("", {"Authorization": f"Bearer {token}"}),
                ("", {"X-Consul-Token": token}),
            ):
                self.assertEqual(list(host.http("GET", f"/v1/catalog/services{query}", None, headers).json()), ["pay"])
            for wrong in "pay:bad-password", "nobody:bad-password", "bad-password":
                response = Api(host, wrong).call("GET", "catalog/services")
                assert_refused(response, 403, "ACL not found")
                self.assertNotIn("bad-password", response.text)
            self.assertNotRegex(host.log(), "(pay|bad)-password")

    def test_an_old_password_does_not_lock_out_the_new_one(self):
        self.member.ctl("user", "add", "late", stdin="first\n")
        for host in self.agent, self.member:
            for _ in range(12):
                assert_refused(Api(host, "late:second").call("GET", "agent/self"), 403, "ACL not found")
            Api(host, "late:first").get("agent/self")
        self.member.ctl("user", "passwd", "late", stdin="second\n")
        Api(self.member, "late:second").get("agent/self")

    def test_without_a_role_a_caller_needs_a_token(self):
        assert_refused(Api(self.member).call("GET", "agent/self"), 403, "--service-role")

    def test_a_waiting_query_does_not_outlast_its_permission(self):
        api = Api(self.agent, "former:former-password")
        answer = api.watch(self, "health/service/mail")
        self.member.ctl("user", "revoke-role", "former", "former")
        eventually(lambda: api.ids("mail") == [])
        self.all.register("mail", Port=25)
        self.assertEqual(answer(), (True, []))
