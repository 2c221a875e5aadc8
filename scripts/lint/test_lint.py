"""Checks that each tool of lint.py accepts a clean file and refuses a faulty one, and that older files are left out."""

import subprocess
import tempfile
from pathlib import Path

LINT = Path(__file__).with_name("lint.py")
TYPED_PHP = """<?php

function f(Cfgstore\\ClientInterface $client): int
{
    return $client->revision();
}
"""
MISTYPED_PHP = TYPED_PHP.replace("revision", "cacheKey")
# The path of a file, the check that must refuse it, and its clean and its faulty text.
FILES = [
    ("tests/unused.py", "ruff", "def untyped(x):\n    return x\n", "import os\n"),
    ("source/typed.py", "mypy source", "def same(x: int) -> int:\n    return x\n", "def same(x):\n    return x\n"),
    ("run", "shellcheck", '#!/usr/bin/env bash\nls "$1"\n', "#!/usr/bin/env bash\nls $1\n"),
    ("typed.php", "mago", TYPED_PHP, MISTYPED_PHP),
    ("tests/a.php", "phpcs", "<?php\n\necho 1;\n", "<?php\n\nif(1) echo 1;\n"),
    ("a.phpt", "phpcs a.phpt", "--FILE--\n<?php\n\necho 1;\n--EXPECT--\n1\n", "--FILE--\n<?php\n\nif(1) echo 1;\n"),
    ("a.c", "cppcheck", "int f(void) { return 0; }\n", "int f(void) { int a[1] = {0}; return a[1]; }\n"),
    ("go/a.go", "go vet go", "package a\n", 'package a\n\nimport "fmt"\n\nvar _ = fmt.Sprintf("%d", "x")\n'),
    ("a.js", "biome", "export const a = 1;\n", "debugger;\n"),
    ("a.ts", "tsc", "export const a: number = 1;\n", 'export const a: number = "1";\n'),
    ("web/a.ts", "tsc web", "export const a: number = 1;\n", 'export const a: number = "1";\n'),
]
OTHERS = {"go/go.mod": "module a\n\ngo 1.19\n", "web/tsconfig.json": "{}\n", "scripts/build/sbom.py": "import os\n"}


def refusals(files):
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["git", "init", "-q", root], check=True)
        for name, text in {**OTHERS, **files}.items():
            Path(root, name).parent.mkdir(parents=True, exist_ok=True)
            Path(root, name).write_text(text)
        result = subprocess.run([LINT, root], text=True, stdout=subprocess.PIPE)
    failed = {line[5:] for line in result.stdout.splitlines() if line.startswith("FAIL ")}
    assert result.returncode == bool(failed), result.stdout
    return failed


def test_the_repository_is_clean():
    assert subprocess.call([LINT]) == 0


def test_clean_files_pass():
    assert not refusals({name: clean for name, _, clean, _ in FILES})


def test_each_tool_refuses_its_faulty_file():
    assert refusals({name: faulty for name, _, _, faulty in FILES}) == {check for _, check, _, _ in FILES}


def test_php_types_are_required_only_in_new_source():
    assert not refusals({"tests/a.php": MISTYPED_PHP, "examples/php/flags.php": MISTYPED_PHP})
    assert refusals({"a.php": TYPED_PHP.replace(": int", "")}) == {"mago"}
