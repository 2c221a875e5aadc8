#!/usr/bin/env python3
"""Prints the software bill of materials of a build in CycloneDX 1.6 JSON.

    sbom.py CARGO_ARGUMENT…     the arguments that selected the packages for `cargo build`

It lists the crates that are compiled for this platform, Rust's standard library, and the console's npm packages.
Those that only run during the build have the scope "excluded".
The output contains no time and no path, so it is reproducible.
"""

import base64
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

ROOT = "cfgstore"


class Crate(NamedTuple):
    name: str
    version: str
    licence: str
    repository: str

    @property
    def reference(self):
        return f"{self.name}@{self.version}"


def dependency_graph(edges):
    """Returns the selected packages, and a map from every crate to its direct dependencies."""
    # Unlike `cargo metadata`, `cargo tree` resolves features as the build does and downloads no other crates.
    command = ["cargo", "tree", "--locked", f"--edges={edges}", "--prefix=depth", "--format=|{p}|{l}|{r}|"]
    selected, graph, path = set(), {}, []
    for line in filter(None, subprocess.check_output(command + sys.argv[1:], text=True).splitlines()):
        depth, package, licence, repository, _ = line.split("|")
        name, version = package.split()[:2]
        # Old crates write "MIT/Apache-2.0", which is not an SPDX expression.
        crate = Crate(name, version.removeprefix("v"), re.sub(r"\s*/\s*", " OR ", licence), repository)
        del path[int(depth):]
        (graph[path[-1]] if path else selected).add(crate)
        graph.setdefault(crate, set())
        path.append(crate)
    return selected, graph


def registry_checksums():
    pattern = r'name = "(.+)"\nversion = "(.+)"\nsource = "registry.+"\nchecksum = "(.+)"'
    found = re.findall(pattern, Path("Cargo.lock").read_text(encoding="utf-8"))
    return {f"{name}@{version}": checksum for name, version, checksum in found}


def component(crate, is_linked, checksum):
    described = {
        "type": "library",
        "bom-ref": crate.reference,
        "name": crate.name,
        "version": crate.version,
        "scope": "required" if is_linked else "excluded",
    }
    if crate.licence:
        described["licenses"] = [{"expression": crate.licence}]
    if crate.repository:
        described["externalReferences"] = [{"type": "vcs", "url": crate.repository}]
    # A package URL refers to the registry, so the crates of this workspace do not get one.
    if checksum:
        described["purl"] = f"pkg:cargo/{crate.name}@{quote(crate.version)}"
        described["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return described


def console_packages(dependent):
    """Returns the components of the page, and the references on which they and the crate `dependent` depend."""
    if not Path("core/console/page/index.html.gz").exists():
        return [], {}
    locked = json.loads(Path("core/console/web/package-lock.json").read_text(encoding="utf-8"))["packages"]
    names = {path: path.rpartition("node_modules/")[2] for path in locked if path}
    references = {path: f"pkg:npm/{quote(name)}@{locked[path]['version']}" for path, name in names.items()}
    components, edges = {}, {}
    for path, entry in locked.items():
        reference = references.get(path, dependent)
        for name in entry.get("dependencies", {}) | entry.get("devDependencies", {}) | entry.get("optionalDependencies", {}):
            # Node takes the package from the closest node_modules.
            places = (str(folder / "node_modules" / name) for folder in (Path(path), *Path(path).parents))
            edges.setdefault(reference, set()).update([references[place] for place in places if place in references][:1])
        if path:
            described = component(Crate(names[path], entry["version"], entry.get("license"), ""), not entry.get("dev"), None)
            checksum = {"alg": "SHA-512", "content": base64.b64decode(entry["integrity"].removeprefix("sha512-")).hex()}
            components[reference] = described | {"bom-ref": reference, "purl": reference, "hashes": [checksum]}
    return list(components.values()), edges


def main():
    selected, graph = dependency_graph("normal,build")
    _, linked = dependency_graph("normal,no-proc-macro")
    rust_version = subprocess.check_output(["rustc", "--version"], text=True).split()[1]
    std = Crate("rust-std", rust_version, "MIT OR Apache-2.0", "https://github.com/rust-lang/rust")
    checksums = registry_checksums()
    edges = {ROOT: selected | {std}} | {crate.reference: graph[crate] for crate in sorted(graph)}
    root = {"type": "application", "bom-ref": ROOT, "name": ROOT, "version": min(selected).version}
    components = [component(crate, crate in linked, checksums.get(crate.reference)) for crate in sorted(graph)]
    depends = {reference: {crate.reference for crate in crates} for reference, crates in edges.items()}
    of_npm, npm_edges = console_packages(f"cfgstore-console@{root['version']}")
    for reference, others in npm_edges.items():
        depends.setdefault(reference, set()).update(others)
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": root},
        "components": [*components, component(std, is_linked=True, checksum=None), *of_npm],
        "dependencies": [{"ref": reference, "dependsOn": sorted(others)} for reference, others in depends.items()],
    }
    print(json.dumps(bom, indent=2))


if __name__ == "__main__":
    main()
