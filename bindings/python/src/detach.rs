//! Dropping values without holding the GIL.

use std::ops::{Deref, DerefMut};

use pyo3::Python;

/// Releases the GIL while it drops a value whose destructor may wait for a thread or a server.
pub(crate) struct DetachOnDrop<T: Send>(Option<T>);

impl<T: Send> DetachOnDrop<T> {
    pub fn new(value: T) -> DetachOnDrop<T> {
        DetachOnDrop(Some(value))
    }
}

impl<T: Send> Deref for DetachOnDrop<T> {
    type Target = T;

    fn deref(&self) -> &T {
        match &self.0 {
            Some(value) => value,
            None => unreachable!("only `drop` takes it"),
        }
    }
}

impl<T: Send> DerefMut for DetachOnDrop<T> {
    fn deref_mut(&mut self) -> &mut T {
        match &mut self.0 {
            Some(value) => value,
            None => unreachable!("only `drop` takes it"),
        }
    }
}

impl<T: Send> Drop for DetachOnDrop<T> {
    fn drop(&mut self) {
        let mut value = self.0.take();
        // If the interpreter has shut down, there is no GIL to release.
        Python::try_attach(|py| py.detach(|| drop(value.take())));
    }
}
