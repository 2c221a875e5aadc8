"""Builds and runs the images in deploy/, and checks the Compose files, the manifests and the release workflow.

The images get the programs of `make packages`: the server's as a build context, and the compile stages from a
substitute for cargo, unless CFGSTORE_TEST_COMPILE is set. Docker, a kubelet, GitHub's runners, and the official images
of Debian, Rust and PHP are not checked.
"""

import contextlib
import functools
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml  # Debian's python3-yaml
from guides.manifests import CREATE_SECRETS, NAMESPACE, manifests, probe, process
from guides.pages import section
from harness import ROOT
from operations.packages import compose_demo
from operations.packages.compose_host import Project, configuration
from operations.packages.container_host import (
    CACHE, Container, Failed, Network, build, debian, new_directory, run, tools, wait_for,
)

pytestmark = [pytest.mark.long, pytest.mark.isolated(network=True), pytest.mark.timeout(4 * 3600)]
PORTABLE = (ROOT / "build/portable").resolve()
COMPILE = os.environ.get("CFGSTORE_TEST_COMPILE")
DEPLOY = ROOT / "deploy"
COMMIT = "0123abc"
WWW_DATA = "33:33"

# The layout of the official images, as far as the Dockerfiles and manifests use it.
RUST_IMAGE = """
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=/usr/local/cargo/bin:$PATH
COPY local /usr/local
"""
PHP_IMAGE = """
ENV PHP_INI_DIR=/usr/local/etc/php PHP_INI_SCAN_DIR=/usr/local/etc/php/conf.d
RUN mkdir -p $PHP_INI_DIR/conf.d /usr/local/etc/php-fpm.d \\
    && printf '%s\\n' '[global]' error_log=/tmp/fpm.log '[www]' user=www-data \\
    group=www-data listen=9000 pm=static pm.max_children=2 >/usr/local/etc/php-fpm.conf
RUN cd /usr/local/bin && printf '%s\\n' '#!/bin/sh' 'exec "$@"' >docker-php-entrypoint \\
    && printf '%s\\n' '#!/bin/sh' 'php --ri "$1"' >docker-php-ext-install \\
    && printf '%s\\n' '#!/bin/sh' 'exec php-fpm8.2 -F -O -y /usr/local/etc/php-fpm.conf' >php-fpm && chmod +x *
ENTRYPOINT ["docker-php-entrypoint"]
STOPSIGNAL SIGQUIT
CMD ["php-fpm"]
"""
CARGO = """#!/bin/sh -e
[ "$1" != --version ] || exec echo "{version}"
[ "$1" = build ] && [ -f Cargo.lock ] && [ ! -e .git ] && [ "$CFGSTORE_COMMIT" = {commit} ] || exit 1
profile=$(echo "$*" | sed -n 's/.*--profile[ =]\\([a-z-]*\\).*/\\1/p')
install -D -t "${{CARGO_TARGET_DIR:-target}}/${{profile:-release}}" /usr/local/cargo/finished/*
"""


@pytest.fixture(scope="module")
def scratch():
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="run-", dir=CACHE) as folder:
        os.environ["CFGSTORE_TEST_SCRATCH"] = folder
        # All mounts of buildah end with this one.
        run("mount", "--bind", folder, folder)
        yield
        run("umount", "--lazy", folder)


@pytest.fixture(autouse=True)
def end_containers(scratch):
    yield
    print(Container.end_all())


def expect(what, found, wanted):
    if found != wanted:
        raise Failed(f"{what}: expected {wanted!r}, found {found!r}")


def stand_in(name, lines, context):
    """Builds a substitute for the Rust image or the PHP image. Both share one root, which saves time."""
    base = debian("gcc", "libc6-dev", "php8.2-cli", "php8.2-fpm", "php8.2-dev")
    (context / "Dockerfile").write_text(f"FROM {base}\n{lines}")
    return build(name, context / "Dockerfile", context)


@functools.cache
def rust_image():
    context = new_directory()
    cargo, rustup = context / "local/cargo", context / "local/rustup"
    (cargo / "bin").mkdir(parents=True)
    rustup.mkdir()
    if COMPILE:
        sysroot = Path(run("rustc", "--print", "sysroot", cwd=ROOT).stdout.strip())
        run("cp", "-a", sysroot / "bin", sysroot / "lib", rustup)
        for program in "cargo", "rustc":
            (cargo / "bin" / program).symlink_to(f"../../rustup/bin/{program}")
        # This machine's cargo fetches the crates, so the image needs none of its mirrors or certificates.
        settings = run("cargo", "vendor", "--locked", cargo / "vendor", cwd=ROOT, timeout=1800).stdout
        (cargo / "config.toml").write_text(settings.replace(str(context), "/usr"))
    else:
        (cargo / "finished").mkdir()
        extension = "php/8.2/cfgstore.so" if (PORTABLE / "php").is_dir() else "cfgstore.so"
        for source, name in ("cfgstored",) * 2, ("cfgctl",) * 2, (extension, "libcfgstore_php.so"):
            shutil.copy(PORTABLE / source, cargo / "finished" / name)
        oldest = re.search(r'^rust-version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
        for program in "cargo", "rustc":
            (cargo / "bin" / program).write_text(CARGO.format(version=f"{program} {oldest}.0", commit=COMMIT))
            (cargo / "bin" / program).chmod(0o755)
    return stand_in("rust", RUST_IMAGE, context)


def compile_options():
    values = {"RUST_IMAGE": rust_image(), "NODE_IMAGE": debian(), "CFGSTORE_COMMIT": COMMIT}
    return [f"--build-arg={name}={value}" for name, value in values.items()]


@functools.cache
def server_image():
    # This RUST_IMAGE has no cargo, so the build fails if it runs the compile stage.
    options = [f"--build-arg={name}={debian()}" for name in ("BASE_IMAGE", "RUST_IMAGE", "NODE_IMAGE")]
    return build("server", DEPLOY / "Dockerfile", ROOT, *options, f"--build-context=programs={PORTABLE}")


@functools.cache
def windows_checkout():
    """Returns the staged source as Git for Windows writes it, and without executable bits."""
    source = new_directory()
    settings = "-c", "core.autocrlf=true", "-c", "core.symlinks=false"
    run("git", *settings, "checkout-index", "--all", f"--prefix={source}/", cwd=ROOT)
    run("find", source, "-type", "f", "-exec", "chmod", "a-x", "{}", "+")
    # With an up-to-date page in the context, the image needs neither Node.js nor this machine's registry.
    run(ROOT / "scripts/build-console.sh")
    run("cp", "-r", "--parents", "core/console/page", "core/console/page.sha256", source, cwd=ROOT)
    return source


@functools.cache
def php_base():
    return stand_in("php-base", PHP_IMAGE, new_directory())


def build_php(name, *options, dockerfile="deploy/php.Dockerfile"):
    """The builds share their layers, so each profile is compiled once."""
    stand_ins = f"--build-arg=PHP_IMAGE={php_base()}", *compile_options()
    return build(name, windows_checkout() / dockerfile, windows_checkout(), "--layers", *options, *stand_ins)


@functools.cache
def php_image():
    return build_php("php")


def wait_until_healthy(container, test=None):
    kind, *command = test or container.config["Healthcheck"]["Test"]
    expect("the kind of health check", kind, "CMD")
    wait_for("a health check that succeeds", lambda: container.succeeds(*command))


def use_store(writer, reader, *options):
    """Writes and locks in one container, and sees the value in the other."""
    revision = writer.run("cfgctl", *options, "put", "greeting", '"hello"').split()[-1]
    expect("get", reader.run("cfgctl", "get", "greeting"), '"hello"')
    change = reader.run("cfgctl", "watch", "greeting", "--from-revision", revision, "--max-changes=1", "--json")
    expect("watch", json.loads(change)["value"], "hello")
    nested = 'cfgctl lock job -- true; echo "status $?"'
    expect("a second lock", writer.run("cfgctl", *options, "lock", "job", "--", "sh", "-c", nested), "status 7")


def test_server():
    network, volumes = Network("server", "client"), {}
    server = Container(server_image(), network, "server", volumes=volumes, env={"ETCD_ALLOW_ANONYMOUS": "true"})
    wait_until_healthy(server)
    expect("the owner of process 1", server.run("stat", "-c", "%u", "/proc/1"), "10001")
    expect("the system's authorities", server.succeeds("test", "-s", "/etc/ssl/certs/ca-certificates.crt"), True)
    client = Container(server_image(), network, "client", ["sleep", "infinity"])
    expect("health without a server", client.succeeds(*client.config["Healthcheck"]["Test"][1:]), False)
    client.env["CFGSTORE_ENDPOINTS"] = "http://server:2379"
    use_store(client, server)
    for address in [], ["--endpoints=localhost:2379"]:
        expect("etcd's health check", server.succeeds("etcdctl", *address, "endpoint", "health"), True)
    expect("etcdctl's other commands", server.succeeds("etcdctl", "get", "greeting"), False)
    expect("etcd's command", "etcd Version" in server.run("etcd", "--version"), True)
    server.run("cfgctl", "user", "add", "root", "--no-password")
    server.run("cfgctl", "auth", "enable")
    server.stop()
    server = Container(server_image(), network, "server", volumes=volumes)
    wait_until_healthy(server)
    expect("the value in a new container", server.run("cfgctl", "get", "greeting"), '"hello"')
    expect("a read without a login", client.succeeds("cfgctl", "get", "greeting"), False)
    server.stop()


def test_compile_stage():
    options = [f"--build-arg=BASE_IMAGE={debian()}", *compile_options()]
    image = build("compiled", DEPLOY / "Dockerfile", windows_checkout(), *options)
    server = Container(image, Network("server"), "server")
    wait_until_healthy(server)
    use_store(server, server)
    if COMPILE:
        expect("the commit in --version", COMMIT in server.run("cfgctl", "--version"), True)
    server.stop()


def request(container, network, host, code):
    """Returns what php-fpm prints for this code."""
    container.run("tee", "/tmp/page.php", input=f"<?php {code}")
    wait_for("php-fpm", lambda: run(*network.enter(host), "ss", "-Hltn", "sport = 9000").stdout)
    environment = {"PATH": os.environ["PATH"], "SCRIPT_FILENAME": "/tmp/page.php", "REQUEST_METHOD": "GET"}
    response = run(*network.enter(host), "cgi-fcgi", "-bind", "-connect", "127.0.0.1:9000", env=environment, input="")
    return response.stdout.partition("\n\n")[2] + response.stderr


USE_FROM_PHP = """
$config = new Cfgstore\\Client();
$changes = $config->watch('colour');
$config->put('colour', 'red');
$lock = $config->lock('export', ttl: 30.0);
foreach ($changes as $change) {
    echo $change->key, ' ', $config->get('colour'), ' ', json_encode($lock->isHeld());
    break;
}
"""


def test_php():
    network = Network("web")
    web = Container(php_image(), network, "web", read_only=False)
    expect("php-fpm", request(web, network, "web", USE_FROM_PHP), "colour red true")
    expect("the owner of the store", web.run("stat", "-c", "%U", "/var/lib/cfgstore/lock"), "www-data")
    script = "echo (new Cfgstore\\Client())->get('colour');"
    expect("a script of www-data", web.run("php", "-r", script, user=WWW_DATA), "red")
    expect("cfgctl as root", web.run("cfgctl", "get", "colour"), '"red"')
    expect("Rust in the image", web.succeeds("test", "-e", "/usr/local/cargo"), False)
    job = ["cfgctl", "entrypoint", "php", "-r", USE_FROM_PHP]
    expect("a job under the entrypoint", Container(php_image(), network, "web", job, read_only=False).wait(), 0)
    expect("the command", web.command, ["docker-php-entrypoint", "php-fpm"])
    expect("the data directory", web.run("stat", "-c", "%a %U:%G", "/var/lib/cfgstore"), "700 www-data:www-data")


@functools.cache
def application_image():
    """Builds the manual's Dockerfile."""
    context, lines = new_directory(), section("docs/operate/docker.md", "Add cfgstore to an image")[1]
    lines = lines.replace("php:8.4-fpm", php_base()).replace("cfgstore-files:8.4", build_php("files", "--target=files"))
    (context / "Dockerfile").write_text(lines)
    return build("application", context / "Dockerfile", context)


@pytest.mark.parametrize("user", ["root", "www-data", "4711:0"])
def test_prebuilt_files(user):
    network, volumes = Network("web"), {"/var/lib/cfgstore": new_directory() / "new", "/tmp": new_directory(0o1777)}
    web = Container(application_image(), network, "web", volumes=volumes, user=user)
    expect("php-fpm", request(web, network, "web", USE_FROM_PHP), "colour red true")
    web.stop()
    job = Container(application_image(), network, "web", ["cfgctl", "get", "colour"], volumes=volumes, user=user)
    expect("a job with that volume", (job.wait(), '"red"' in job.log.read_text()), (0, True))


def test_demo():
    def build_service(settings):
        expect("the context", Path(settings["context"]), windows_checkout())
        arguments = [f"--build-arg={name}={value}" for name, value in settings["args"].items()]
        return build_php("demo", *arguments, dockerfile=settings["dockerfile"])

    with contextlib.closing(Project(windows_checkout() / "compose.yaml", build_service)) as project:
        compose_demo.check(project)


def test_a_copy_of_the_demo():
    """Makes the changes that the manual lists for an application of one's own."""
    application = shutil.copytree(ROOT / "examples/shop", new_directory() / "application")
    text = re.sub(r"build:\n( {6}.*\n)+", "build: .\n", (ROOT / "compose.yaml").read_text())
    (application / "compose.yaml").write_text(text.replace("./examples/shop", ".").replace("www-data", "1000:1000"))
    with contextlib.closing(Project(application / "compose.yaml", lambda _: application_image())) as project:
        compose_demo.check(project)


def test_token():
    network = Network("a", "b", "c", "web")
    members = {name: Container(server_image(), network, name, ["cfgstored"]) for name in "abc"}
    new_token = functools.partial(members["a"].run, "cfgctl", "token", "create")
    for name, member in members.items():
        wait_until_healthy(member)
        step = ("cluster", "create") if name == "a" else ("join", new_token("member"))
        member.run("cfgctl", "--no-start", *step, "--name", name, "--address", name)
    token = new_token("host", "--reusable", "--ttl=1d")
    web = Container(php_image(), network, "web", env={"CFGSTORE_JOIN_TOKEN": token}, read_only=False)
    expect("php-fpm", request(web, network, "web", USE_FROM_PHP), "colour red true")
    expect("PHP's value at a member", members["c"].run("cfgctl", "get", "colour"), '"red"')


def compose(**variables):
    return configuration(DEPLOY / "compose.yaml", **variables)["services"]


def test_compose():
    services = compose(CFGSTORE_COMMIT=COMMIT)
    wanted = {"context": str(ROOT), "dockerfile": "deploy/Dockerfile", "args": {"CFGSTORE_COMMIT": COMMIT}}
    expect("the build", services["a"]["build"], wanted)
    expect("the images", {service["image"] for service in services.values()}, {services["a"]["image"]})
    services = compose(CFGSTORE_IMAGE=server_image())
    init, certificates = services.pop("init"), {}
    network, volumes = Network("init", *services), {name: {} for name in services}
    expect("init", Container(init["image"], network, "init", init["command"], volumes=certificates).wait(), 0)

    def start(name, command=None, user=None):
        service = services[name]
        mounts = [(volume.get("source"), volume["target"]) for volume in service["volumes"]]
        expect("the volumes", mounts, [(name, "/var/lib/cfgstore"), ("tls", "/etc/cfgstore/tls")])
        volumes[name]["/etc/cfgstore/tls"] = certificates["/var/lib/cfgstore"]
        settings = {"env": service["environment"], "volumes": volumes[name], "user": user}
        command = command or [word.replace("$$", "$") for word in service["command"]]
        return Container(service["image"], network, name, command, **settings)

    def start_all(user=None):
        members = [start(name, user=user) for name in services]
        for member, service in zip(members, services.values()):
            wait_until_healthy(member, service["healthcheck"]["test"])
        return members

    members = start_all()
    members[0].run("cfgctl", "auth", "init")
    files = {"cacert": "ca.crt", "cert": "root.crt", "key": "root.key"}
    login = [f"--{flag}=/etc/cfgstore/tls/{file}" for flag, file in files.items()]
    use_store(members[0], members[2], "--endpoints", "https://b:2379", *login)
    for member in members:
        member.stop()

    # An image that runs as root leaves volumes that need the command from the documentation.
    for name in services:
        volumes[name] = {"/var/lib/cfgstore": new_directory()}
    members = start_all(user="0:0")
    members[0].run("cfgctl", "put", "older", "1")
    for member in members:
        member.stop()
    refused = start("a")
    expect("root's volume is refused", refused.wait() != 0 and "no permission" in refused.log.read_text(), True)
    repair = re.search(r"--user 0 \$member (.*); done", (ROOT / "docs/other/containers.md").read_text())[1]
    for name in services:
        expect(repair, start(name, shlex.split(repair), user="0:0").wait(), 0)
    expect("the value in the repaired volumes", start_all()[1].run("cfgctl", "get", "older"), "1")


def test_manifests():
    """Gives the manifests to Kubernetes' API server, whose storage is the server image."""
    network, files = Network("control"), new_directory()
    # As with kubeadm, the store has no users, and the API server has only a client certificate.
    tls, volumes = files / "tls", {"/var/lib/cfgstore": files / "tls"}
    issue = "cfgctl", "tls", "init", "--dir=/var/lib/cfgstore", "--member=control=127.0.0.1", "--client=apiserver"
    expect("the certificates", Container(server_image(), network, "control", list(issue), volumes=volumes).wait(), 0)
    variables = {
        "ETCD_CERT_FILE": "/run/tls/control.crt", "ETCD_KEY_FILE": "/run/tls/control.key",
        "ETCD_TRUSTED_CA_FILE": "/run/tls/ca.crt", "ETCD_CLIENT_CERT_AUTH": "true",
    }
    wait_until_healthy(Container(server_image(), network, "control", env=variables, volumes={"/run/tls": tls}))
    run("openssl", "genrsa", "-out", files / "accounts.key", "2048")
    token = os.urandom(16).hex()
    (files / "tokens").write_text(f"{token},admin,admin,system:masters\n")
    flags = {
        "etcd-cafile": tls / "ca.crt", "etcd-certfile": tls / "apiserver.crt", "etcd-keyfile": tls / "apiserver.key",
        "etcd-servers": "https://127.0.0.1:2379", "bind-address": "127.0.0.1", "cert-dir": files,
        "advertise-address": network.addresses["control"], "service-cluster-ip-range": "10.96.0.0/16",
        "token-auth-file": files / "tokens", "service-account-issuer": "https://kubernetes.invalid",
        "service-account-key-file": files / "accounts.key", "service-account-signing-key-file": files / "accounts.key",
    }
    command = [tools() / "kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())]
    kubectl = functools.partial(
        run, *network.enter("control"), tools() / "kubectl", "--server=https://127.0.0.1:6443", f"--token={token}",
        "--insecure-skip-tls-verify", "--kubeconfig=/dev/null", f"--cache-dir={files}", f"--namespace={NAMESPACE}",
    )
    apply = functools.partial(kubectl, "apply", "--validate=strict", "--warnings-as-errors", "--filename")
    with (files / "log").open("w") as log:
        server = subprocess.Popen([*network.enter("control"), *command], stdout=log, stderr=log)

    def is_ready():
        if server.poll() is not None:
            raise Failed(f"kube-apiserver has ended:\n{(files / 'log').read_text()[-2000:]}")
        return kubectl("get", "--raw=/readyz", check=False).returncode == 0

    try:
        wait_for("kube-apiserver", is_ready)
        kubectl("create", "namespace", NAMESPACE)
        levels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        kubectl("label", "namespace", NAMESPACE, *levels)
        created = apply(DEPLOY / "kubernetes/token", "--dry-run=server").stdout.count(" created")
        expect("created objects for tokens", created, len(manifests("token")))
        expect("created objects", apply(DEPLOY / "kubernetes").stdout.count(" created"), len(manifests()))
        node = DEPLOY / "kubernetes/node"
        expect("restricted allows hostPath", apply(node, "--dry-run=server", check=False).returncode == 0, False)
        kubectl("create", "namespace", "privileged")
        created = apply(node, "--namespace=privileged").stdout.count(" created")
        expect("created objects of the node's agent", created, len(manifests("node")))
        members = (DEPLOY / "kubernetes/members.yaml").read_text()
        mistakes = [("fsGroup:", "fsgroup:", "unknown field"), ("drop: [ALL]", "drop: []", "PodSecurity")]
        for right, wrong, message in mistakes:
            refused = apply("-", "--dry-run=server", input=members.replace(right, wrong), check=False)
            expect(f"{wrong} is refused", refused.returncode != 0 and message in refused.stderr, True)
    finally:
        server.kill()
        server.wait()


@functools.cache
def secrets():
    """Returns a directory with the Secrets that the documentation creates."""
    directory, (commands,) = new_directory(), section("docs/other/containers.md", "Create the Secrets")
    run("bash", "-ec", CREATE_SECRETS + commands, cwd=directory, env={"PATH": f"{PORTABLE}:/usr/bin"})
    return directory / "secrets"


class Pod:
    """Does for a workload's template what the kubelet does."""

    def __init__(self, workload, name, network, host):
        self.spec, self.network, self.host = workload["spec"]["template"]["spec"], network, host
        self.name = name
        self.containers = {each["name"]: each for each in self.spec.get("initContainers", []) + self.spec["containers"]}
        self.volumes = {}
        for claim in workload["spec"].get("volumeClaimTemplates", []):
            volume = self.volumes[claim["metadata"]["name"]] = new_directory(0o2775)
            os.chown(volume, 0, self.spec["securityContext"]["fsGroup"])
            (volume / "lost+found").mkdir()
        for volume in self.spec["volumes"]:
            directory = self.volumes[volume["name"]] = new_directory(0o777)
            if "secret" in volume:
                shutil.copytree(secrets() / volume["secret"]["secretName"], directory, dirs_exist_ok=True)
            if "configMap" in volume:
                for file, text in manifests()["ConfigMap", volume["configMap"]["name"]]["data"].items():
                    (directory / file).write_text(text)

    def start(self, name, image):
        container = self.containers[name]
        command, env = process(container, self.name)
        mounts = container["volumeMounts"]
        return Container(
            image, self.network, self.host, command, env=env, entrypoint=[] if "command" in container else None,
            volumes={each["mountPath"]: self.volumes[each["name"]] / each.get("subPath", "") for each in mounts},
            user="{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"]),
            read_only=container["securityContext"].get("readOnlyRootFilesystem", False),
        )

    def passes(self, name, kind):
        return self.network.status(self.host, *probe(self.containers[name], kind)) == 200

    def wait_for(self, name, kind):
        wait_for(f"the {kind} probe of {self.host}", lambda: self.passes(name, kind))


def test_pods():
    statefulset, deployment = manifests()["StatefulSet", "cfgstore"], manifests()["Deployment", "shop"]
    service = manifests()["Service", statefulset["spec"]["serviceName"]]
    names = [f"cfgstore-{number}" for number in range(statefulset["spec"]["replicas"])]
    hosts = [f"{name}.{service['metadata']['name']}.{NAMESPACE}.svc" for name in names]
    network = Network(*hosts, "shop")
    pods = [Pod(statefulset, name, network, host) for name, host in zip(names, hosts)]
    shop = Pod(deployment, "shop", network, "shop")

    agent = shop.start("cfgstore-agent", server_image())
    shop.wait_for("cfgstore-agent", "liveness")
    expect("an agent without data has started", shop.passes("cfgstore-agent", "startup"), False)
    # A lone member lives but is not ready, so the others must neither wait for it nor lack its name.
    members = [pods[0].start("cfgstored", server_image())]
    pods[0].wait_for("cfgstored", "startup")
    expect("a lone member lives", pods[0].passes("cfgstored", "liveness"), True)
    expect("a lone member is ready", pods[0].passes("cfgstored", "readiness"), False)
    expect("podManagementPolicy", statefulset["spec"]["podManagementPolicy"], "Parallel")
    expect("publishNotReadyAddresses", service["spec"]["publishNotReadyAddresses"], True)
    members += [pod.start("cfgstored", server_image()) for pod in pods[1:]]
    for pod in pods:
        pod.wait_for("cfgstored", "readiness")
    use_store(members[0], members[1])
    for command in "auth init", "user add shop --no-password", "user grant-role shop root":
        members[0].run("cfgctl", *command.split())

    shop.wait_for("cfgstore-agent", "startup")
    web = shop.start("php-fpm", php_image())
    expect("php-fpm", request(web, network, "shop", USE_FROM_PHP), "colour red true")
    expect("PHP's value at a member", members[2].run("cfgctl", "get", "colour"), '"red"')

    for member in members:
        member.stop()
    expect("the agent lives without members", shop.passes("cfgstore-agent", "liveness"), True)
    agent.stop()
    read = "echo (new Cfgstore\\Client())->get('greeting');"
    expect("a new process without the agent", web.run("php", "-r", read), "hello")
    for pod in pods:
        pod.start("cfgstored", server_image())
    for pod in pods:
        pod.wait_for("cfgstored", "readiness")
    shop.start("cfgstore-agent", server_image())
    shop.wait_for("cfgstore-agent", "startup")
    write = "$config = new Cfgstore\\Client(timeout: 60.0); $config->put('again', 1); echo $config->get('greeting');"
    expect("php-fpm after a restart of all servers", request(web, network, "shop", write), "hello")


def test_workflow():
    """Runs the steps of the release workflow that need neither Docker nor GitHub."""
    file = ROOT / ".github/workflows/release.yml"
    steps = {step.get("id"): step for job in yaml.safe_load(file.read_text())["jobs"].values() for step in job["steps"]}

    def passes(step, directory, **variables):
        command = ["bash", "-eo", "pipefail", "-c", steps[step]["run"]]
        return run(*command, cwd=directory, env=os.environ | variables, check=False).returncode == 0

    version = run(PORTABLE / "cfgctl", "--version").stdout.split()[1]
    expect("the version's tag passes", passes("version", ROOT, GITHUB_REF_NAME=f"v{version}"), True)
    expect("another tag passes", passes("version", ROOT, GITHUB_REF_NAME=f"v{version}1"), False)

    def collected(*names):
        directory = new_directory()
        for number, name in enumerate(names):
            packages = directory / f"artifacts/packages-{number}"
            (packages / "rpm").mkdir(parents=True)
            (packages / "rpm" / name).write_text(str(number))
            (packages / "SHA256SUMS").write_text(run("sha256sum", f"rpm/{name}", cwd=packages).stdout)
        if not passes("collect", directory):
            return None
        return run("sha256sum", "--check", "SHA256SUMS", cwd=directory / "release").stdout

    expect("the collected files", collected("arm.rpm", "x86.rpm"), "arm.rpm: OK\nx86.rpm: OK\n")
    expect("two files with one name", collected("same.rpm", "same.rpm"), None)
