//! A spare stack for each thread, on which the libraries do the work that may not fit on the caller's.
//!
//! A PHP fiber or a program's thread may have only 64 KiB. Nobody can tell how much of an unknown coroutine's stack is
//! left, so the switch is unconditional. It costs a few instructions, and no system call after a thread's first.

use std::cell::Cell;

use corosensei::on_stack;
use corosensei::stack::DefaultStack;

/// Only the pages that are used take memory. The size is a multiple of every page size, and stays below that of a huge
/// page, which the kernel would fill at once.
const SIZE_BYTES: usize = (2 << 20) - (128 << 10);

thread_local! {
    /// It is empty while the stack is in use. A signal handler may call `exit()` there, which drops these values.
    static IDLE: Cell<Option<DefaultStack>> = const { Cell::new(None) };
    static IS_IN_USE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `body` on this thread's spare stack, or on the present one if the process has no memory for that.
///
/// `body` must run no code of the program, and nothing that may bail out. PHP and Python check the stack's address,
/// and their fibers and greenlets would leave it while it is in use.
pub fn on_spare_stack<T>(body: impl FnOnce() -> T) -> T {
    let (mut body, mut result) = (Some(body), None);
    switch(&mut || result = body.take().map(|body| body()));
    result.expect("the body has run")
}

/// This function is not generic, so that the switch is compiled once, and `body` is not inlined into its caller's frame.
#[inline(never)]
fn switch(body: &mut dyn FnMut()) {
    if IS_IN_USE.replace(true) {
        return body();
    }
    let idle = IDLE.try_with(Cell::take).ok().flatten();
    let mut in_use = InUse(idle.or_else(|| DefaultStack::new(SIZE_BYTES).ok()));
    match &mut in_use.0 {
        Some(stack) => on_stack(stack, body),
        None => body(),
    }
}

/// Gives the stack back, also after a panic.
struct InUse(Option<DefaultStack>);

impl Drop for InUse {
    fn drop(&mut self) {
        // This fails only while the thread ends, and the stack is then freed.
        let _ = IDLE.try_with(|idle| idle.set(self.0.take()));
        IS_IN_USE.set(false);
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::panic::catch_unwind;

    use super::*;

    #[inline(never)]
    fn fill_large_frame() -> usize {
        black_box(&[black_box(1_u8); 200_000]).len()
    }

    #[test]
    fn a_small_thread_has_room_in_nested_calls_and_after_a_panic() {
        let thread = std::thread::Builder::new().stack_size(64 << 10).spawn(|| {
            assert!(catch_unwind(|| on_spare_stack::<()>(|| panic!("on the spare stack"))).is_err());
            on_spare_stack(|| on_spare_stack(fill_large_frame))
        });
        assert_eq!(thread.unwrap().join().unwrap(), 200_000);
    }
}
