//! Kills cfgstored with SIGKILL under write load. Acknowledged writes survive, refused writes are not
//! applied, reads continue, and writes recover automatically.

use cfgstore_client::Range;
use cfgstore_tests::{Host, Process, ci_or_long, wait_until};
use std::collections::HashSet;

const WRITES_BETWEEN_KILLS: usize = 20;

/// The outcomes that the writer reported for its puts.
#[derive(Default)]
struct Outcomes {
    acknowledged: HashSet<u64>,
    /// Certainly not written.
    refused: HashSet<u64>,
    /// Possibly written.
    unknown: HashSet<u64>,
    /// Exception classes of all failed puts, including those of the counter.
    classes: HashSet<String>,
}

impl Outcomes {
    /// Counts a line of the writer, and returns N when it acknowledges `written/N`.
    fn count(&mut self, line: &str) -> Option<u64> {
        let mut words = line.split(' ');
        let (Some(outcome), Some(key), class) = (words.next(), words.next(), words.next()) else {
            panic!("the writer printed {line:?}");
        };
        self.classes.extend(class.map(str::to_owned));
        let n = key.strip_prefix("written/")?.parse().expect(line);
        let numbers = match (outcome, class) {
            ("acknowledged", None) => &mut self.acknowledged,
            ("refused", Some(_)) => &mut self.refused,
            ("unknown", Some(_)) => &mut self.unknown,
            _ => panic!("the writer printed {line:?}"),
        };
        assert!(numbers.insert(n), "reported twice: {line}");
        (outcome == "acknowledged").then_some(n)
    }

    /// Waits for `writes` more acknowledged writes and returns the number of the last one.
    fn wait_for_writes(&mut self, writer: &Process, writes: usize) -> u64 {
        let mut acknowledged = 0;
        loop {
            let line = writer.line().expect("the writer lives");
            if let Some(n) = self.count(&line) {
                acknowledged += 1;
                if acknowledged == writes {
                    return n;
                }
            }
        }
    }
}

#[test]
fn nothing_acknowledged_is_lost_and_reads_continue() {
    let kills = ci_or_long(15, 50);
    let host = Host::new();
    let script = |name: &str| format!("{}/php/{name}", env!("CARGO_MANIFEST_DIR"));
    host.php_code("(new Cfgstore\\Client())->put('counter', 0);");
    let stop = host.path("stop");
    let start = |name: &str| {
        let process = Process::spawn(host.php().arg(script(name)).arg(&stop));
        process.line_with("ready");
        process
    };
    let reader = start("reader.php");
    let writer = start("writer.php");

    let mut outcomes = Outcomes::default();
    let mut last = outcomes.wait_for_writes(&writer, WRITES_BETWEEN_KILLS);
    for _ in 0..kills {
        let before = host.servers();
        assert_eq!(before.len(), 1, "one store: {before:?}");
        host.end_servers(libc::SIGKILL);
        // The writer may be far ahead of this thread. Its earlier output does not show that it has recovered.
        wait_until("the writer to restart the store", || !host.servers().is_empty());
        while let Some(line) = writer.line_now() {
            outcomes.count(&line);
        }
        // Both processes continue with their existing clients.
        last = outcomes.wait_for_writes(&writer, WRITES_BETWEEN_KILLS).max(last);
        while !sees_at_least(&reader, last) {}
    }
    std::fs::write(&stop, "").expect("stop file");
    loop {
        let line = writer.line().expect("the writer ends by itself");
        if line == "done" {
            break;
        }
        outcomes.count(&line);
    }
    assert!(writer.wait().success());
    let reads = reader.line_with("reads: ");
    assert!(reader.wait().success());

    // Ensures that the store is running.
    host.php_code("(new Cfgstore\\Client())->put('end', true);");
    let client = host.client();
    let stored: HashSet<u64> = client
        .range(&Range::prefix("written/"))
        .expect("range")
        .kvs
        .iter()
        .map(|entry| {
            let value = String::from_utf8_lossy(&entry.value);
            assert_eq!(
                String::from_utf8_lossy(&entry.key),
                format!("written/{value}"),
                "a value below its own key"
            );
            value.parse().expect("a number")
        })
        .collect();
    let Outcomes {
        acknowledged,
        refused,
        unknown,
        classes,
    } = &outcomes;
    let lost: Vec<_> = acknowledged.difference(&stored).collect();
    assert!(lost.is_empty(), "acknowledged writes were lost: {lost:?}");
    let written: Vec<_> = refused.intersection(&stored).collect();
    assert!(written.is_empty(), "refused writes were applied: {written:?}");
    assert!(
        stored
            .iter()
            .all(|n| acknowledged.contains(n) || unknown.contains(n)),
        "something is stored that the writer never wrote"
    );
    assert!(
        refused.len() + unknown.len() > 0,
        "no kill interrupted a write: nothing was tested"
    );
    let expected =
        ["UnavailableException", "TimeoutException"].map(|name| format!("Cfgstore\\Exception\\{name}"));
    assert!(
        classes.iter().all(|class| expected.contains(class)),
        "unexpected exceptions: {classes:?}"
    );
    println!(
        "{kills} kills: {} writes acknowledged, {} refused, {} unknown ({classes:?}), {} stored; {reads}",
        acknowledged.len(),
        refused.len(),
        unknown.len(),
        stored.len()
    );
}

/// Returns whether the reader's next line reports a value of at least `n`.
fn sees_at_least(reader: &Process, n: u64) -> bool {
    let line = reader.line().expect("the reader lives");
    let seen = line
        .strip_prefix("sees ")
        .unwrap_or_else(|| panic!("the reader {line}"));
    seen.parse::<u64>().expect("a number") >= n
}
