"""The extension's `environ` in a PHP that was compiled without -fpic. A small program stands in for it."""

from harness import ROOT, run

LIBRARY = 'extern char **environ; const char *first(void) { return environ ? *environ : "none"; }'
PROGRAM = """#include <dlfcn.h>
#include <stdio.h>
extern char **environ;
int main(int count, char **arguments) {
    void *library = dlopen(arguments[1], RTLD_LAZY | RTLD_GLOBAL | RTLD_DEEPBIND);
    const char *(*first)(void) = dlsym(library, "first");
    void (*bind)(void) = dlsym(library, "cfg_bind_environ");
    puts(first());
    bind();
    puts(first());
    environ = (char *[]) {"B=2", NULL};
    puts(first());
}"""


def test_the_extension_sees_a_programs_own_copy_of_environ(tmp_path):
    library, program = tmp_path / "library.so", tmp_path / "program"
    compile_input = "cc", "-O2", "-D_GNU_SOURCE", "-xc", "-"
    run(*compile_input, ROOT / "php-ext/c/environ.c", "-shared", "-fPIC", "-o", library, stdin=LIBRARY)
    run(*compile_input, "-fno-pic", "-no-pie", "-ldl", "-o", program, stdin=PROGRAM)
    assert run(program, library, env={"A": "1"}).stdout.split() == ["none", "A=1", "B=2"]
