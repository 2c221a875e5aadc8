/*
 * Lets this library see the variables of its process in a PHP that was compiled without -fpic, as by a plain make.
 *
 * Such a program has its own copy of `environ`, which the C library then uses too. But PHP loads extensions with
 * RTLD_DEEPBIND, which binds them to the C library's original, and that stays NULL. Rust's std::env::vars_os() would
 * find no variable, and Command::env() would have no effect.
 */
#include <dlfcn.h>
#include <link.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

/* Replaces an address in a segment that the loader has filled and then made read-only. */
static void replace_address(uintptr_t start, uintptr_t end, const void *old, void *new)
{
	uintptr_t page_mask = ~((uintptr_t) sysconf(_SC_PAGESIZE) - 1);
	void *pages = (void *) (start & page_mask);
	size_t length = (end & page_mask) - (start & page_mask);
	if (mprotect(pages, length, PROT_READ | PROT_WRITE) != 0) {
		return;
	}
	for (void **slot = (void **) (start & ~(sizeof(void *) - 1)); (uintptr_t) (slot + 1) <= end; slot++) {
		if (*slot == old) {
			*slot = new;
		}
	}
	mprotect(pages, length, PROT_READ);
}

/* It does nothing in other programs, such as the PHP of Debian. */
void cfg_bind_environ(void)
{
	void *program = dlopen(NULL, RTLD_LAZY);
	void *used = program ? dlsym(program, "environ") : NULL;
	const void *own = &environ;
	Dl_info library;
	if (!used || used == own || !dladdr((void *) replace_address, &library)) {
		return;
	}
	uintptr_t base = (uintptr_t) library.dli_fbase;
	const ElfW(Ehdr) *header = library.dli_fbase;
	const ElfW(Phdr) *segments = (const void *) (base + header->e_phoff);
	for (int at = 0; at < header->e_phnum; at++) {
		if (segments[at].p_type == PT_GNU_RELRO) {
			uintptr_t start = base + segments[at].p_vaddr;
			replace_address(start, start + segments[at].p_memsz, own, used);
		}
	}
}
