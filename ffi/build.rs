//! Linker options for the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Programs record this name, not the path that they were linked with. The number changes only with
    // an incompatible interface, which the project promises not to make.
    println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libcfgstore.so.0");
    // Background threads run this code, so `dlclose` must not unmap it.
    println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
