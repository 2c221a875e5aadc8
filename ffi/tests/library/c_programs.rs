//! Compiles C and C++ programs with strict warnings and runs them against every kind of address.

use std::path::{Path, PathBuf};
use std::process::Command;

use cfgstore_server::{Config, ServerThread};
use cfgstore_server_base::config::ListenAddress;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// A program that hangs fails after this time instead of blocking the suite.
const TIME_LIMIT_SECS: &str = "60";

const C: &[&str] = &["cc", "-std=c99"];
const CXX: &[&str] = &["c++", "-std=c++11"];
const STRICT: &[&str] = &["-g", "-Wall", "-Wextra", "-Wpedantic", "-Werror"];

#[derive(Clone, Copy)]
enum Linking {
    Shared,
    Static,
}

/// A temporary directory that also removes the mirrors of its stores from shared memory.
struct TestDir(tempfile::TempDir);

impl TestDir {
    fn new() -> TestDir {
        TestDir(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        for store in ["store", "server"] {
            if let Ok(mirror) = std::fs::read_link(self.path().join(store).join("mirror")) {
                let _ = std::fs::remove_dir_all(mirror);
            }
        }
    }
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the directory of the libraries that cargo built for this test.
fn built() -> PathBuf {
    let deps = std::env::current_exe().unwrap().parent().unwrap().to_owned();
    for library in ["libcfgstore.so", "libcfgstore.a"] {
        assert!(deps.join(library).exists(), "{} has no {library}", deps.display());
    }
    // Programs load the library by its SONAME. Another test may have made the link already.
    let _ = std::os::unix::fs::symlink("libcfgstore.so", deps.join("libcfgstore.so.0"));
    deps
}

fn compile(compiler: &[&str], source: &Path, linking: Linking, directory: &Path) -> PathBuf {
    let program = directory.join(source.file_stem().unwrap());
    let libraries = built();
    let mut command = Command::new(compiler[0]);
    command.args(&compiler[1..]).args(STRICT);
    command
        .arg("-I")
        .arg(repository().join("include"))
        .arg("-o")
        .arg(&program)
        .arg(source);
    match linking {
        Linking::Shared => {
            command.arg("-L").arg(&libraries).arg("-lcfgstore");
            command.arg(format!("-Wl,-rpath,{}", libraries.display()));
        }
        Linking::Static => {
            command.arg(libraries.join("libcfgstore.a"));
        }
    }
    command.args(["-lpthread", "-ldl", "-lm"]);
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("cannot run {}: {error}", compiler[0]));
    assert!(
        output.status.success(),
        "{command:?}:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    program
}

/// Runs a program to its end and returns what it printed.
fn run(program: &Path, address: &str) -> String {
    let output = Command::new("timeout")
        .arg(TIME_LIMIT_SECS)
        .arg(program)
        .arg(address)
        // Cargo's value overrides the program's rpath, and may point to a library from an earlier build.
        .env("LD_LIBRARY_PATH", built())
        .output()
        .unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{} {address}: {}\n{stdout}{stderr}",
        program.display(),
        output.status
    );
    stdout
}

fn test_program(name: &str) -> PathBuf {
    repository().join("ffi/tests/c").join(name)
}

fn embedded(directory: &Path) -> String {
    format!("embedded:{}", directory.join("store").display())
}

/// A server in this process, on a port and on its socket.
fn server(directory: &Path) -> ServerThread {
    let mut config = Config::new(directory.join("server"));
    config
        .listen
        .push(ListenAddress::Tcp("127.0.0.1:0".parse().unwrap()));
    ServerThread::start(config).unwrap()
}

fn run_everywhere(compiler: &[&str], name: &str) {
    // Each run gets its own directory, because a program may expect an empty store.
    let directory = TestDir::new();
    let program = compile(compiler, &test_program(name), Linking::Shared, directory.path());
    run(&program, &embedded(directory.path()));
    let on_tcp = server(directory.path());
    run(&program, &on_tcp.urls()[0]);
    let directory = TestDir::new();
    let on_socket = server(directory.path());
    run(&program, &format!("unix://{}", on_socket.socket().display()));
}

#[test]
fn every_function_behaves_as_documented() {
    run_everywhere(C, "operations.c");
}

#[test]
fn the_recipes_and_their_example_run() {
    run_everywhere(C, "recipes.c");
    let (directory, source) = (TestDir::new(), repository().join("examples/c/worker.c"));
    let program = compile(C, &source, Linking::Shared, directory.path());
    assert_eq!(
        run(&program, &embedded(directory.path())),
        "mail to \"ada@example.org\"\n"
    );
}

#[test]
fn a_refusal_names_the_holder() {
    run_everywhere(C, "lock_holder.c");
}

#[test]
fn a_lock_fences_the_writes_of_its_thread() {
    run_everywhere(C, "fence.c");
}

#[test]
fn services_are_registered_and_found() {
    run_everywhere(C, "services.c");
}

#[test]
fn bad_input_returns_a_status() {
    run_everywhere(C, "bad_input.c");
}

#[test]
fn threads_share_a_store_and_a_forked_child_continues() {
    run_everywhere(C, "threads_and_forks.c");
}

#[test]
fn a_forked_child_may_close_its_descriptors() {
    run_everywhere(C, "daemon.c");
}

#[test]
fn local_reads_are_consistent_across_threads_and_forks() {
    run_everywhere(C, "local_reads.c");
}

#[test]
fn typed_reads_convert_nothing_and_a_value_watch_stops() {
    run_everywhere(C, "values.c");
}

#[test]
fn paths_layers_and_views_behave_as_documented() {
    run_everywhere(C, "views.c");
}

#[test]
fn a_trace_context_applies_to_the_requests_of_its_thread() {
    let (directory, log) = (TestDir::new(), tempfile::NamedTempFile::new().unwrap());
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer().with_writer(log.reopen().unwrap()))
        .with(Targets::new().with_target("cfgstore_server_base::trace", LevelFilter::DEBUG))
        .init();
    let program = compile(C, &test_program("trace.c"), Linking::Shared, directory.path());
    run(&program, &server(directory.path()).urls()[0]);
    let traced = std::fs::read_to_string(&log).unwrap();
    assert!(
        traced.lines().count() == 1 && traced.contains("first=1"),
        "{traced}"
    );
}

#[test]
fn the_header_is_cpp_too() {
    run_everywhere(CXX, "header.cpp");
}

#[test]
fn a_server_that_hangs_up_does_not_kill_the_process() {
    let directory = TestDir::new();
    run(
        &compile(
            C,
            &test_program("broken_pipe.c"),
            Linking::Shared,
            directory.path(),
        ),
        "",
    );
}

#[test]
fn stores_on_one_directory_share_one_member() {
    let directory = TestDir::new();
    let program = compile(C, &test_program("embedded.c"), Linking::Shared, directory.path());
    run(&program, &embedded(directory.path()));
}

#[test]
fn the_example_runs_with_either_library() {
    for linking in [Linking::Shared, Linking::Static] {
        let directory = TestDir::new();
        let program = compile(
            C,
            &repository().join("examples/c/quickstart.c"),
            linking,
            directory.path(),
        );
        let printed = run(&program, &embedded(directory.path()));
        for line in ["got db1", "watched db1\nwatched db2\n", "token granted", "done"] {
            assert!(printed.contains(line), "no {line:?} in {printed}");
        }
    }
}

#[test]
fn the_library_exports_what_the_header_declares() {
    let output = Command::new("nm")
        .args(["-D", "--defined-only", "--format=posix"])
        .arg(built().join("libcfgstore.so"))
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let mut exported: Vec<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
    exported.sort_unstable();

    let header = std::fs::read_to_string(repository().join("include/cfgstore.h")).unwrap();
    let mut declared: Vec<&str> = header
        .lines()
        .filter(|line| !line.starts_with([' ', '/', '#']))
        .filter_map(|line| line.split_once('(')?.0.split([' ', '*']).next_back())
        .collect();
    declared.sort_unstable();
    assert_eq!(exported, declared);
}
