"""Reads the manifests in deploy/kubernetes as a kubelet would."""

import re
from pathlib import Path

import yaml  # Debian's python3-yaml
from guides.pages import ROOT

NAMESPACE = "shop"


def manifests(folder: str = "") -> dict[tuple[str, str], dict]:
    files = sorted((ROOT / "deploy/kubernetes" / folder).glob("*.yaml"))
    found = [document for file in files for document in yaml.safe_load_all(file.read_text())]
    return {(document["kind"], document["metadata"]["name"]): document for document in found}


def process(container: dict, pod: str, secrets: Path | None = None) -> tuple[list[str], dict[str, str]]:
    """Returns the command and the variables of a container. Without `secrets`, their values come from the page."""
    fields, env = {"metadata.name": pod, "metadata.namespace": NAMESPACE}, {}

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda reference: env[reference[1]], text)

    for entry in container.get("env", []):
        source = entry.get("valueFrom", {})
        if (secret := source.get("secretKeyRef")) and secrets:
            env[entry["name"]] = (secrets / secret["name"] / secret["key"]).read_text()
        elif secret:
            page = (ROOT / "docs/other/containers.md").read_text()
            (env[entry["name"]],) = re.findall(rf"generic {secret['name']} --from-literal={secret['key']}=(\S+)", page)
        else:
            env[entry["name"]] = fields[source["fieldRef"]["fieldPath"]] if source else expand(entry["value"])
    return [expand(word) for word in container.get("command", []) + container.get("args", [])], env


def probe(container: dict, kind: str) -> tuple[int, str]:
    """Returns the port and the path of a probe."""
    get = container[f"{kind}Probe"]["httpGet"]
    (port,) = [port["containerPort"] for port in container["ports"] if port["name"] == get["port"]]
    return port, get["path"]


# Defines what the page's commands need of kubectl to create Secrets, as directories of ./secrets.
CREATE_SECRETS = """
kubectl() {
    [ "$1 $2 $3" = "create secret generic" ]
    local option file
    for option in "${@:5}"; do
        [[ $option != --from-literal=* ]] || continue
        file=${option#--from-file=}
        install -D -m 644 "${file#*=}" "secrets/$4/$(basename "${file%=*}")"
    done
}
"""
