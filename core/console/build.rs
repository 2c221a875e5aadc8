//! Finds out whether `make console` has built the page. Without it, the programs still build.

fn main() {
    // Cargo would run this script in every build if it watched a file that does not exist.
    println!("cargo::rerun-if-changed=page");
    println!("cargo::rustc-check-cfg=cfg(has_page)");
    if std::path::Path::new("page/index.html.gz").exists() {
        println!("cargo::rustc-cfg=has_page");
    }
}
