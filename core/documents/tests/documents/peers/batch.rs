//! Generates batches of files, and has one process of another language read a whole batch.

use std::io::Write;
use std::process::{Command, Stdio};

use cfgstore_documents::{Format, Value};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

/// What another reader made of a file: its value, or its message.
pub type Reading = Result<Value, String>;

/// Returns the same `count` values of a strategy in every run.
pub fn generate<S: Strategy>(strategy: S, count: usize) -> Vec<S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..count)
        .map(|_| strategy.new_tree(&mut runner).unwrap().current())
        .collect()
}

/// Has PHP read each file. `body` is the body of a function that takes `$text`, and returns its value or
/// throws. It can `require_once` Debian's libraries by their path below `/usr/share/php`.
pub fn php(body: &str, files: &[String]) -> Vec<Reading> {
    let program = format!(
        r#"
        function read(string $text) {{ {body} }}
        foreach (json_decode(stream_get_contents(STDIN), flags: JSON_THROW_ON_ERROR) as $text) {{
            try {{
                echo json_encode(read($text), JSON_PRESERVE_ZERO_FRACTION | JSON_THROW_ON_ERROR), "\n";
            }} catch (Throwable $e) {{
                echo '!', json_encode($e->getMessage(), JSON_INVALID_UTF8_SUBSTITUTE), "\n";
            }}
        }}"#
    );
    let mut command = Command::new("php");
    command.env_clear().env("PATH", "/usr/bin:/bin").arg("-n");
    for setting in [
        "extension=ctype",
        "extension=mbstring",
        "include_path=/usr/share/php",
        "display_errors=stderr",
        "serialize_precision=-1",
    ] {
        command.args(["-d", setting]);
    }
    let input = serde_json::to_vec(files).unwrap();
    readings(command.args(["-r", &program]), &input, files.len())
}

/// Runs a program that prints a line for each of `count` files: its value as JSON, or `!` and a message.
pub fn readings(command: &mut Command, input: &[u8], count: usize) -> Vec<Reading> {
    let output = String::from_utf8(run(command, input)).unwrap();
    let reading = |line: &str| match line.strip_prefix('!') {
        Some(message) => Err(message.to_owned()),
        None => Ok(Format::Json.parse(line.as_bytes()).expect(line)),
    };
    let readings: Vec<Reading> = output.lines().map(reading).collect();
    assert_eq!(readings.len(), count, "{output}");
    readings
}

/// Returns the output of a program, which must succeed.
pub fn run(command: &mut Command, input: &[u8]) -> Vec<u8> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("install the packages of scripts/setup.sh");
    let mut stdin = child.stdin.take().unwrap();
    let output = std::thread::scope(|scope| {
        // A program that ends early is reported below, with its own message.
        scope.spawn(move || stdin.write_all(input));
        child.wait_with_output().unwrap()
    });
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {errors}", output.status);
    output.stdout
}

/// Joins up to `most` of the pieces, in any order and with repeats.
pub fn pieces(pieces: &'static [&'static str], most: usize) -> impl Strategy<Value = String> + Clone {
    proptest::collection::vec(proptest::sample::select(pieces), 0..=most).prop_map(|pieces| pieces.concat())
}
