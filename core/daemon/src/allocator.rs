//! The allocator of the binary `cfgstored`. The libraries keep the allocator of the process that loads them.

use std::io;
use std::thread;
use std::time::Duration;

use mimalloc::sys;

/// Much of a write's memory is allocated by one thread and freed by another, which is slow in glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// This is shorter than mimalloc's own delay, so the threads that serve requests rarely release memory.
const RELEASE_EVERY: Duration = Duration::from_secs(1);

const OPTIONS: [(sys::mi_option_t, libc::c_long); 2] = [
    // Address space is reserved in steps of this many KiB. The default of 1 GiB can use up `ulimit -v`.
    (sys::mi_option_arena_reserve, 128 << 10),
    // Only the thread that owns a page can release it, and that thread may be idle. This limits the pages of
    // each size that a thread takes back when it frees a part of them.
    (sys::mi_option_page_max_reclaim, 4),
];

/// Rust's runtime allocates before `main`, which is too late for the size of the first reservation.
#[used]
// SAFETY: the loader calls the C functions in this section, and `configure` needs nothing of Rust's runtime.
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = configure;

/// Sets the defaults of mimalloc's options. Its environment variables override them.
extern "C" fn configure() {
    for (option, value) in OPTIONS {
        // SAFETY: the call takes only integers, and no other thread exists yet.
        unsafe { sys::mi_option_set_default(option, value) };
    }
}

/// Starts the thread that returns free memory to the system. By itself, mimalloc does so only while the
/// process allocates.
pub fn start_releasing() -> io::Result<()> {
    let release = || {
        // SAFETY: the call has no arguments and may be repeated. Without it, `collect` could do nothing.
        unsafe { sys::mi_thread_init() };
        loop {
            thread::sleep(RELEASE_EVERY);
            mimalloc::collect(true);
        }
    };
    let thread = thread::Builder::new().name("cfgstore-memory".to_owned());
    thread.spawn(release).map(drop::<thread::JoinHandle<()>>)
}
