//! Compiles the C part against the headers of the PHP that `PHP_CONFIG` names (default: `php-config`).
//!
//! ext-php-rs also runs the binary that `PHP` names (default: `php`). Both must be of the same installation.

use std::env;
use std::error::Error;
use std::process::Command;

const C_FILES: [&str; 14] = [
    "c/caller.c",
    "c/config_cache.c",
    "c/encode.c",
    "c/engine.c",
    "c/env.c",
    "c/environ.c",
    "c/outcome.c",
    "c/parameters.c",
    "c/secrets.c",
    "c/stream.c",
    "c/trace.c",
    "c/value.c",
    "c/virtual_folder.c",
    "c/worker.c",
];

fn main() -> Result<(), Box<dyn Error>> {
    compile_c()?;
    if env::var("CARGO_CFG_TARGET_OS")? == "linux" {
        // PHP unloads modules at shutdown, but code with thread-locals and fork handlers must stay mapped.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    } else {
        // The engine's symbols are resolved when PHP loads the module.
        println!("cargo:rustc-cdylib-link-arg=-Wl,-undefined,dynamic_lookup");
    }
    Ok(())
}

fn compile_c() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=c");
    let version = run("PHP_CONFIG", "php-config", &["--vernum"])?;
    if version != run("PHP", "php", &["-n", "-r", "echo PHP_VERSION_ID;"])? {
        return Err("php and php-config are of different versions; set both PHP and PHP_CONFIG".into());
    }
    let includes = run("PHP_CONFIG", "php-config", &["--includes"])?;
    let mut build = cc::Build::new();
    build
        .files(C_FILES)
        .std("gnu11")
        .define("_GNU_SOURCE", None)
        .warnings(true)
        .extra_warnings(true)
        // The engine's callback types have parameters that most callbacks do not need.
        .flag("-Wno-unused-parameter")
        .flag("-Werror=implicit-function-declaration");
    for directory in includes
        .split_whitespace()
        .filter_map(|flag| flag.strip_prefix("-I"))
    {
        build.flag("-isystem").flag(directory);
    }
    Ok(build.try_compile("cfgstore_php_c")?)
}

/// Runs the program that an environment variable names, and returns its output.
fn run(variable: &str, default: &str, arguments: &[&str]) -> Result<String, Box<dyn Error>> {
    println!("cargo:rerun-if-env-changed={variable}");
    let program = env::var(variable).unwrap_or_else(|_| default.into());
    let output = Command::new(&program).args(arguments).output().map_err(|error| {
        format!(
            "cannot run {program}: {error}; install PHP's development files (php8.2-dev) or set {variable}"
        )
    })?;
    if !output.status.success() {
        return Err(format!("{program} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
