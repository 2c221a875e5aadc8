#!/usr/bin/env python3
"""Writes the Debian packages, the RPMs and a plain archive of a finished build. For musl, it leaves out the first two.

BUILD is the result of build-portable.sh, or that of build.sh with the extension for the PHP of $PHP_CONFIG.
OUT then has the Debian packages, the archive, the wheel and SHA256SUMS, and these folders:

  other-php/  the extension for PHP versions that this machine's Debian lacks, so that `apt install ./*.deb` works
  rpm/        the RPMs
  composer/   the Composer package, as an artifact repository
  debug/      the debug symbols, to be unpacked in /usr/lib/debug
"""

from __future__ import annotations

import argparse
import email.utils
import gzip
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SOURCE = ROOT / "deploy/packages"
ABOUT = """cfgstore keeps an application's configuration consistent across machines, and
lets programs read it from shared memory. It is replicated with Raft, and also
serves the clients of etcd and ZooKeeper."""
# The libraries that the files may need, and their Debian packages. Those of glibc get a measured version instead.
GLIBC = re.compile(r"(lib(c|m|dl|rt|pthread|util)|ld-linux-[\w-]+)\.so\.\d")
LIBRARIES = {"libgcc_s.so.1": "libgcc-s1 | libgcc1"}
DEBIAN_NAMES = {"x86_64": "amd64", "aarch64": "arm64"}
TOOLS = {
    "deb": {"dpkg-deb": "dpkg"}, "rpm": {"rpmbuild": "rpm"}, "tar": {}, "composer": {}, "debug": {"xz": "xz-utils"},
}


@dataclass
class Platform:
    arch: str
    """Such as x86_64 or aarch64."""
    is_musl: bool

    def tool(self, name: str) -> str:
        """Returns the program of binutils that handles this platform's files."""
        return f"{self.arch}-linux-gnu-{name}" if self.arch != platform.machine() else name


@dataclass
class Php:
    version: str
    """Such as 8.2 or 8.4-zts."""
    api: str
    file: Path
    oldest: str
    """The release whose headers were used, such as 8.2.37. Their inline functions may call what earlier ones lack."""


@dataclass
class Package:
    """`part` is a part of install.sh. A dependency on one of our packages has its version as {version}."""

    part: str
    summary: str
    deb: str
    rpm: str
    section: str
    deb_fields: dict[str, str] = field(default_factory=dict)
    rpm_fields: dict[str, str] = field(default_factory=dict)
    php: Php | None = None


@dataclass
class Release:
    platform: Platform
    version: str
    revision: str
    maintainer: str
    seconds: int
    """The time of all files, so that the same build gives the same packages."""
    is_fast: bool
    build: Path
    """A stripped copy of the build."""
    work: Path
    out: Path

    @property
    def full_version(self) -> str:
        return f"{self.version}-{self.revision}"


def describe(phps: list[Php]) -> list[Package]:
    packages = [
        Package(
            "server", "replicated configuration store", "cfgstore", "cfgstore", "database",
            {"Depends": "passwd, init-system-helpers (>= 1.52)"},
            {"Requires(post)": "shadow-utils, util-linux, findutils, grep", "Requires(preun)": "findutils",
             "OrderWithRequires": "httpd-filesystem, nginx-filesystem"},
        ),
        Package(
            "c-runtime", "C library of cfgstore", "libcfgstore0", "libcfgstore", "libs",
            {"Recommends": "cfgstore"}, {"Recommends": "cfgstore"},
        ),
        Package(
            "c-dev", "development files for the C library of cfgstore", "libcfgstore-dev", "libcfgstore-devel",
            # Release 194d852a has the link libcfgstore.so in libcfgstore0.
            "libdevel", {"Depends": "libcfgstore0 (= {version})", "Replaces": "libcfgstore0 (<= {version})"},
            {"Requires": "libcfgstore = {version}"},
        ),
    ]
    # Debian has no thread-safe PHP, and the php-fpm of other distributions is not thread-safe either.
    for php in (php for php in phps if not php.version.endswith("-zts")):
        prefix = f"php{php.version}"
        # Distributions write 8.6.0RC3 with a tilde, which sorts before 8.6.0, and Debian also in lower case.
        oldest = re.sub(r"(alpha|beta|RC)", r"~\1", php.oldest).replace("-dev", "~")
        # For the virtual package alone, apt might choose Apache's module.
        depends = f"cfgstore (>= {{version}}), {prefix}-common (>= {oldest.lower()}), {prefix}-cli | phpapi-{php.api}"
        requires = f"cfgstore >= {{version}}, php(zend-abi) = {php.api}-64, php-common >= {oldest}"
        packages.append(Package(
            "php", f"cfgstore extension for PHP {php.version}", f"{prefix}-cfgstore", f"{prefix}-cfgstore", "php",
            {"Depends": depends}, {"Requires": requires}, php,
        ))
    return packages


def run(*command: str | Path, **variables: str) -> str:
    environment = os.environ | {"LC_ALL": "C"} | variables
    done = subprocess.run(command, capture_output=True, text=True, env=environment, check=False)
    if done.returncode != 0:
        sys.exit(f"package: {' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def write(path: Path, content: str | bytes | Path, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, Path):
        shutil.copyfile(content, path)
    else:
        path.write_bytes(content.encode() if isinstance(content, str) else content)
    path.chmod(mode)


def files_in(tree: Path) -> list[Path]:
    return sorted(path for path in tree.rglob("*") if path.is_file() and not path.is_symlink())


def is_elf(file: Path) -> bool:
    with file.open("rb") as stream:
        return stream.read(4) == b"\x7fELF"


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def imports(file: Path) -> tuple[list[str], list[str]]:
    """Returns the versions of glibc's symbols and the libraries that a program or library names."""
    headers = run("readelf", "--dynamic", "--version-info", file).replace("GLIBC_ABI_DT_RELR", "GLIBC_2.36")
    return re.findall(r"GLIBC_([\w.]+)", headers), re.findall(r"\(NEEDED\).*\[(.+)\]", headers)


def needs(file: Path) -> tuple[str, list[str]]:
    """Returns the glibc version and the other libraries that a program or library needs."""
    versions, libraries = imports(file)
    newest = max(["2.17", *(version for version in versions if version[0].isdigit())], key=numbers)
    return newest, [name for name in libraries if not GLIBC.fullmatch(name)]


def musl_faults(file: Path) -> list[str]:
    """musl is one library, libc.so, and its symbols have no versions."""
    versions, libraries = imports(file)
    return sorted({*(f"GLIBC_{version}" for version in versions), *libraries} - {"libc.so"})


def check_portable(build: Path, work: Path, max_glibc: str | None, target: Platform) -> None:
    wheels = work / "wheels"
    for wheel in build.glob("wheel/*.whl"):
        zipfile.ZipFile(wheel).extractall(wheels / wheel.name)
    faults = []
    for tree in build, wheels:
        for file in filter(is_elf, files_in(tree)):
            name = file.relative_to(tree)
            if target.is_musl:
                faults += [f"{name} needs {other}, which musl lacks" for other in musl_faults(file)]
                continue
            glibc, libraries = needs(file)
            if max_glibc and numbers(glibc) > numbers(max_glibc):
                faults.append(f"{name} needs glibc {glibc}, but {max_glibc} is the limit: use build-portable.sh")
            faults += [f"{name} needs {other}: add it to LIBRARIES" for other in libraries if other not in LIBRARIES]
    if faults:
        sys.exit("\n".join(f"package: {fault}" for fault in faults))


def portable_php(file: Path) -> Php:
    name, recorded = file.parent.name, file.with_name("version")
    oldest = name.removesuffix("-zts")
    if recorded.exists():
        oldest = recorded.read_text().strip()
    elif shutil.which(f"php-config{name}"):
        oldest = run(f"php-config{name}", "--version")
    return Php(name, file.with_name("api").read_text().strip(), file, oldest)


def find_phps(build: Path) -> list[Php]:
    if not (build / "cfgstore.so").exists():
        return [portable_php(file) for file in sorted(build.glob("php/*/cfgstore.so"))]
    config = os.environ.get("PHP_CONFIG", "php-config")
    if not shutil.which(config):
        sys.exit("package: set PHP_CONFIG to the php-config of the PHP for which the extension was built")
    oldest = run(config, "--version")
    version = ".".join(oldest.split(".")[:2])
    headers = Path(run(config, "--include-dir"))
    api = re.findall(r"#define ZEND_MODULE_API_NO (\d+)", (headers / "Zend/zend_modules.h").read_text())[0]
    is_zts = "#define ZTS 1" in (headers / "main/php_config.h").read_text()
    return [Php(version + ("-zts" if is_zts else ""), api, build / "cfgstore.so", oldest)]


def strip(objcopy: str, file: Path, stripped: Path, symbols: Path | None) -> None:
    """Copies a program or library without its symbols. gdb finds them by the build id, or beside it by their name."""
    stripped.parent.mkdir(parents=True, exist_ok=True)
    options = ["--strip-unneeded", "--remove-section=.comment"]
    if symbols:
        symbols.parent.mkdir(exist_ok=True)
        run(objcopy, "--only-keep-debug", file, symbols)
        symbols.chmod(0o644)
        options.append(f"--add-gnu-debuglink={symbols}")
        if found := re.search(r"Build ID: (\w\w)(\w+)", run("readelf", "--notes", file)):
            link = symbols.parent / ".build-id" / found[1] / f"{found[2]}.debug"
            link.parent.mkdir(parents=True, exist_ok=True)
            if not link.is_symlink():
                link.symlink_to(f"../../{symbols.name}")
    run(objcopy, *options, file, stripped)


def strip_build(objcopy: str, build: Path, copy: Path, phps: list[Php], debug: Path | None) -> None:
    for name in "cfgstored", "cfgctl", "libcfgstore.so.0":
        strip(objcopy, build / name, copy / name, debug and debug / f"{name}.debug")
    for php in phps:
        stripped = copy / "php" / php.version / "cfgstore.so"
        strip(objcopy, php.file, stripped, debug and debug / f"php{php.version}-cfgstore.so.debug")
        php.file = stripped
    # Only Rust's own link-time optimisation reads the bitcode.
    unused = [f"--remove-section={name}" for name in (".llvmbc", ".llvmcmd", ".comment")]
    run(objcopy, "-D", "--strip-debug", *unused, build / "libcfgstore.a", copy / "libcfgstore.a")
    shutil.copytree(build / "share", copy / "share")
    for name in "cfgstore.h", "cfgstore.cdx.json":
        if (build / name).exists():
            shutil.copy(build / name, copy)


def install(release: Release, tree: Path, prefix: str, libdir: str, *parts: str) -> None:
    run(ROOT / "scripts/install.sh", release.build, *parts, DESTDIR=str(tree), PREFIX=prefix, LIBDIR=libdir)


def add_manual(release: Release, docs: Path) -> None:
    """Adds the site, and the pages as text, because messages and alerts name those."""
    run(ROOT / "scripts/build/build-docs.py", docs / "html")
    write(docs / "php-ext/cfgstore.stub.php", ROOT / "php-ext/cfgstore.stub.php")
    for picture in ROOT.glob("docs/pictures/*"):
        write(docs / picture.relative_to(ROOT), picture)
    for page in ROOT.glob("docs/**/*.md"):
        write(docs / page.relative_to(ROOT), page.read_text().replace("../deploy/systemd/", "../examples/"))
    pages = [ROOT / name for name in ("README.md", "SECURITY.md", "CHANGELOG.md")]
    for file in [*pages, *release.build.glob("cfgstore.cdx.json")]:
        write(docs / file.name, file)
    for file in ROOT.glob("deploy/systemd/*.env"):
        write(docs / "examples" / file.name, file)


def stage(release: Release, package: Package, kind: str) -> Path:
    """Returns a tree with the files of a package, in the places that the distributions of `kind` use."""
    tree, is_deb = release.work / kind / package.deb, kind == "deb"
    units = tree / "usr/lib/systemd/system"
    if php := package.php:
        write(tree / (f"usr/lib/php/{php.api}" if is_deb else "usr/lib64/php/modules") / "cfgstore.so", php.file)
        write(units / f"php{php.version if is_deb else ''}-fpm.service.d/cfgstore.conf", SOURCE / "php-fpm.conf")
        if is_deb:
            (tree / f"etc/php/{php.version}/mods-available").mkdir(parents=True)
        else:
            write(tree / "etc/php.d/40-cfgstore.ini", "extension=cfgstore.so\n")
        return tree
    libdir = f"/usr/lib/{release.platform.arch}-linux-gnu" if is_deb else "/usr/lib64"
    install(release, tree, "/usr", libdir, package.part)
    if package.part == "server":
        write(tree / "etc/cfgstore/client.conf", ROOT / "deploy/client.conf")
        for unit in ROOT.glob("deploy/systemd/*.service"):
            write(units / unit.name, unit)
        add_manual(release, tree / "usr/share/doc/cfgstore")
        for page in list(tree.glob("usr/share/man/*/*")):
            write(page.with_name(f"{page.name}.gz"), gzip.compress(page.read_bytes(), mtime=0))
            page.unlink()
        if is_deb:
            (tree / "usr/share/zsh/site-functions").rename(tree / "usr/share/zsh/vendor-completions")
    return tree


def script(package: Package, suffix: str) -> str | None:
    file = SOURCE / f"{'php' if package.php else package.deb}.{suffix}"
    if not file.exists():
        return None
    inclusion = re.compile(r"# shellcheck source=(\S+)\n\. \./\1\n")
    text = inclusion.sub(lambda found: (SOURCE / found[1]).read_text(), file.read_text())
    return text.replace("@PHP@", package.php.version) if package.php else text


def fields(release: Release, values: dict[str, str]) -> str:
    return "".join(f"{name}: {value.replace('{version}', release.full_version)}\n" for name, value in values.items())


def indent(text: str) -> str:
    return "".join(f" {line or '.'}\n" for line in text.splitlines())


def debian_documents(release: Release, package: Package, docs: Path) -> None:
    _, holder, terms = (ROOT / "LICENSE-MIT").read_text().split("\n\n", 2)
    write(docs / "copyright", (
        f"{holder}\n\ncfgstore is licensed under MIT or Apache-2.0, at your option. The second licence is in\n"
        "/usr/share/common-licenses/Apache-2.0. The libraries that are linked into it, and their licences, are\n"
        "listed in /usr/share/doc/cfgstore/cfgstore.cdx.json. The notices of the web console's libraries are in\n"
        f"console-notices.txt beside it, and those of the manual's site in html/notices.txt.\n\n{terms}"
    ))
    changelog = (
        f"cfgstore ({release.full_version}) stable; urgency=medium\n\n  * Package cfgstore {release.version}.\n\n"
        f" -- {release.maintainer}  {email.utils.formatdate(release.seconds).replace('-0000', '+0000')}\n"
    )
    write(docs / "changelog.Debian.gz", gzip.compress(changelog.encode(), mtime=0))


def write_deb(release: Release, package: Package) -> None:
    tree = stage(release, package, "deb")
    debian_documents(release, package, tree / "usr/share/doc" / package.deb)
    if (overrides := SOURCE / f"{package.deb}.lintian-overrides").exists():
        write(tree / "usr/share/lintian/overrides" / package.deb, overrides)
    files, control = files_in(tree), tree / "DEBIAN"
    depends = [package.deb_fields["Depends"]] if "Depends" in package.deb_fields else []
    if measured := [needs(file) for file in files if is_elf(file)]:
        depends.append(f"libc6 (>= {max((glibc for glibc, _ in measured), key=numbers)})")
        depends += sorted({LIBRARIES[name] for _, names in measured for name in names})
    architecture = DEBIAN_NAMES.get(release.platform.arch) or run("dpkg", "--print-architecture")
    write(control / "control", fields(release, {
        "Package": package.deb,
        **({} if package.deb == "cfgstore" else {"Source": "cfgstore"}),
        "Version": "{version}",
        "Architecture": architecture,
        "Maintainer": release.maintainer,
        "Installed-Size": str(sum(file.stat().st_size // 1024 + 1 for file in files)),
        **package.deb_fields,
        "Depends": ", ".join(depends),
        "Section": package.section,
        "Priority": "optional",
        "Description": f"{package.summary}\n{indent(ABOUT)}".rstrip(),
    }))
    settings = [file for file in files if file.is_relative_to(tree / "etc")]
    write(control / "md5sums", checksums("md5", tree, (file for file in files if file not in settings)))
    if settings:
        write(control / "conffiles", "".join(f"/{file.relative_to(tree)}\n" for file in settings))
    if package.part == "c-runtime":
        write(control / "shlibs", f"libcfgstore 0 {package.deb} (>= {release.version})\n")
        write(control / "triggers", "activate-noawait ldconfig\n")
    for name in "postinst", "prerm", "postrm":
        if text := script(package, name):
            write(control / name, text, 0o755)
    is_foreign = package.php and not Path("/usr/lib/php", package.php.api).is_dir()
    folder = release.out / "other-php" if is_foreign else release.out
    folder.mkdir(exist_ok=True)
    # Level 3 of xz takes four times as long, and saves a tenth.
    compression = ["-Znone"] if release.is_fast else ["-Zxz", "-z0"]
    name = f"{package.deb}_{release.full_version}_{architecture}.deb"
    run("dpkg-deb", "--root-owner-group", *compression, "--build", tree, folder / name)


def write_rpm(release: Release, package: Package) -> None:
    tree = stage(release, package, "rpm")
    for name in "LICENSE-APACHE", "LICENSE-MIT":
        write(tree / "usr/share/licenses" / package.rpm / name, ROOT / name)
    listing = []
    for path in sorted(tree.rglob("*")):
        name = f"/{path.relative_to(tree)}"
        if not path.is_dir():
            # rpm looks for the dependencies of executable files only.
            if not path.is_symlink() and is_elf(path):
                path.chmod(0o755)
            listing.append(f"%config(noreplace) {name}" if name.startswith("/etc/") else name)
        elif "cfgstore" in name:
            listing.append(f"%dir {name}")
    spec = fields(release, {
        "Name": package.rpm, "Version": release.version, "Release": release.revision, "Summary": package.summary,
        "License": "MIT OR Apache-2.0", "Packager": release.maintainer, **package.rpm_fields,
    })
    spec += f'%description\n{ABOUT}\n%install\ncp -a "$TREE/." "$RPM_BUILD_ROOT"\n%files\n' + "\n".join(listing) + "\n"
    for name in "post", "preun":
        if text := script(package, f"rpm-{name}"):
            spec += f"%{name}\n{text.replace('%', '%%')}"
    if package.part == "c-runtime":
        spec += "%post -p /sbin/ldconfig\n%postun -p /sbin/ldconfig\n"
    top = release.work / "rpmbuild"
    write(top / "package.spec", spec)
    macros = [f"_topdir {top}", f"_dbpath {top}/db", "__os_install_post %{nil}", "_build_id_links none"]
    macros += [f"_binary_payload {'w1.gzdio' if release.is_fast else 'w0.xzdio'}", "_buildhost localhost"]
    macros += ["use_source_date_epoch_as_buildtime 1", "clamp_mtime_to_source_date_epoch 1"]
    options = [f"--target={release.platform.arch}-linux", *(f"--define={macro}" for macro in macros)]
    run("rpmbuild", "-bb", *options, top / "package.spec", TREE=str(tree))
    (release.out / "rpm").mkdir(exist_ok=True)
    for file in top.glob("RPMS/*/*.rpm"):
        shutil.move(file, release.out / "rpm" / file.name)


def tar(release: Release, file: Path, compressor: str, folder: Path, name: str) -> None:
    file.parent.mkdir(exist_ok=True)
    options = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", f"--mtime=@{release.seconds}"]
    run("tar", *options, "-I", compressor, "-cf", file, "-C", folder, name)


def write_archive(release: Release, phps: list[Php], name: str) -> None:
    tree = release.work / name
    install(release, release.work, f"/{name}", f"/{name}/lib", "server", "c")
    for php in phps:
        write(tree / "lib/php" / php.version / "cfgstore.so", php.file)
    docs = tree / "share/doc/cfgstore"
    add_manual(release, docs)
    for file in [ROOT / "deploy/client.conf", *ROOT.glob("deploy/systemd/*.service")]:
        write(docs / "examples" / file.name, file)
    for file in ROOT.glob("LICENSE-*"):
        write(tree / file.name, file)
    write(tree / "README", SOURCE / "archive.txt")
    tar(release, release.out / f"{name}.tar.gz", "gzip -n1" if release.is_fast else "gzip -n", release.work, name)


def checksums(algorithm: str, tree: Path, files: Iterable[Path]) -> str:
    digests = {file.relative_to(tree): hashlib.new(algorithm, file.read_bytes()).hexdigest() for file in files}
    return "".join(f"{digest}  {name}\n" for name, digest in digests.items())


def results_in(out: Path) -> list[Path]:
    patterns = ["*cfgstore*.deb", "other-php/*.deb", "rpm/*.rpm", "cfgstore-*.tar.gz", "cfgstore-*.whl", "debug/*.xz"]
    patterns.append("composer/cfgstore-*.zip")
    return sorted(file for pattern in patterns for file in out.glob(pattern))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", metavar="BUILD", type=Path)
    parser.add_argument("out", metavar="OUT", type=Path, help="earlier packages in it are removed")
    parser.add_argument("--max-glibc", metavar="VERSION", help="fail if a file needs a newer glibc")
    parser.add_argument("--only", action="append", choices=list(TOOLS), help="write only this; may be repeated")
    parser.add_argument("--fast", action="store_true", help="compress little")
    parser.add_argument("--revision", default="1", help="the number after the version (default: 1)")
    parser.add_argument("--maintainer", default="The cfgstore authors <cfgstore@example.org>", metavar="'NAME <MAIL>'")
    return parser.parse_args()


def identify(build: Path) -> tuple[Platform, str]:
    """Returns the platform and the version. build-portable.sh records them, because its programs may not run here."""
    record = build / "platform"
    text = record.read_text() if record.exists() else f"{platform.machine()}-gnu {run(build / 'cfgctl', '--version')}"
    name, _, version = text.split()[:3]
    return Platform(name.partition("-")[0], name.endswith("-musl")), version


def main() -> None:
    arguments = parse_arguments()
    build, out, kinds = arguments.build.resolve(), arguments.out.resolve(), arguments.only or list(TOOLS)
    for name in "cfgstored", "cfgctl", "libcfgstore.so.0", "libcfgstore.a", "share":
        if not (build / name).exists():
            sys.exit(f"package: {build / name} is missing: build all parts first")
    target, version = identify(build)
    kinds = [kind for kind in kinds if not target.is_musl or kind not in ("deb", "rpm")]
    objcopy = target.tool("objcopy")
    for tool, provider in [(objcopy, "binutils"), *(pair for kind in kinds for pair in TOOLS[kind].items())]:
        if not shutil.which(tool):
            sys.exit(f"package: {tool} is missing: install the package {provider}")
    if not (phps := find_phps(build)):
        sys.exit(f"package: {build} has no extension for PHP: build all parts first")
    os.umask(0o022)
    seconds = int(os.environ.setdefault("SOURCE_DATE_EPOCH", str(int(time.time()))))
    with tempfile.TemporaryDirectory(prefix="cfgstore-package-") as directory:
        work = Path(directory)
        check_portable(build, work, arguments.max_glibc, target)
        release = Release(
            target, version, arguments.revision, arguments.maintainer, seconds, arguments.fast,
            work / "build", work, out,
        )
        strip_build(objcopy, build, release.build, phps, work / "debug" if "debug" in kinds else None)
        out.mkdir(parents=True, exist_ok=True)
        for file in results_in(out):
            file.unlink()
        for package in describe(phps):
            if "deb" in kinds:
                write_deb(release, package)
            if "rpm" in kinds:
                write_rpm(release, package)
        name = f"cfgstore-{version}-linux-{target.arch}{'-musl' if target.is_musl else ''}"
        if "tar" in kinds:
            write_archive(release, phps, name)
        if "composer" in kinds:
            run(ROOT / "scripts/composer-package.py", out / "composer")
        if "debug" in kinds:
            tar(release, out / f"debug/{name}-debug.tar.xz", "xz -0", work / "debug", ".")
    for wheel in build.glob("wheel/*.whl"):
        write(out / wheel.name, wheel)
    write(out / "SHA256SUMS", checksums("sha256", out, results_in(out)))
    for file in results_in(out):
        print(f"{file.stat().st_size / 1e6:6.1f} MB  {arguments.out / file.relative_to(out)}")


if __name__ == "__main__":
    main()
