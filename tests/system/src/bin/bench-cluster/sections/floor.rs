//! What this machine charges any server for a durable write, a message and a hand-over between threads.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::{Condvar, Mutex};
use std::time::Instant;

use crate::bench::Bench;
use crate::data::{VALUE_BYTES, random_value};
use crate::load::{Latencies, Span};
use crate::report::{Goal, Report};
use crate::usage;

const REPEATS: usize = 2_000;

pub fn run(_: &Bench, report: &mut Report) {
    report.table("cost without a server, µs", &["CPU", "p50", "p99"]);
    for (label, figures) in [
        ("write and fdatasync", durable_write()),
        ("round trip over loopback TCP", round_trip()),
        ("waking a thread", wake_up()),
    ] {
        report.row(label, Goal::Unrated, &figures.expect(label));
    }
}

/// Returns the CPU time of all threads, the p50 and the p99 of a step, in microseconds.
fn measure(step: &mut dyn FnMut(usize) -> io::Result<()>) -> io::Result<[f64; 3]> {
    let (mut spans, before) = (Vec::with_capacity(REPEATS), usage::own_cpu());
    for index in 0..REPEATS {
        let begun = Instant::now();
        step(index)?;
        spans.push(Span::since(begun));
    }
    let cpu_ms = (usage::own_cpu() - before).as_secs_f64() * 1e3 / REPEATS as f64;
    let latencies = Latencies::of(&spans);
    Ok([cpu_ms, latencies.percentile_ms(50), latencies.percentile_ms(99)].map(|ms| ms * 1e3))
}

fn durable_write() -> io::Result<[f64; 3]> {
    // Like a log segment, the file is filled first, so that a sync has no metadata to write.
    let mut file = tempfile::tempfile()?;
    for _ in 0..REPEATS {
        file.write_all(&[0; VALUE_BYTES])?;
    }
    file.sync_all()?;
    measure(&mut |index| {
        file.write_all_at(&random_value(), (index * VALUE_BYTES) as u64)?;
        file.sync_data()
    })
}

fn round_trip() -> io::Result<[f64; 3]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut near = TcpStream::connect(listener.local_addr()?)?;
    let (mut far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let mut message = random_value();
    std::thread::spawn(
        move || while far.read_exact(&mut message).is_ok() && far.write_all(&message).is_ok() {},
    );
    measure(&mut |_| {
        near.write_all(&message)?;
        near.read_exact(&mut message)
    })
}

fn wake_up() -> io::Result<[f64; 3]> {
    let (turn, changed) = (Mutex::new(false), Condvar::new());
    let pass = |own: bool| {
        let guard = turn.lock().expect("no panic");
        *changed.wait_while(guard, |turn| *turn != own).expect("no panic") = !own;
        changed.notify_one();
    };
    let there_and_back = std::thread::scope(|scope| {
        scope.spawn(|| (0..REPEATS).for_each(|_| pass(false)));
        measure(&mut |_| {
            pass(true);
            Ok(())
        })
    })?;
    Ok(there_and_back.map(|us| us / 2.0))
}
