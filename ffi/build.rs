//! Linker options for the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Programs record this name, not the path that they were linked with.
    println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libcfgstore.so");
    // Background threads run this code, so `dlclose` must not unmap it.
    println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
