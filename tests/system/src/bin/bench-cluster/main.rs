//! `make bench-cluster`: measures three members of cfgstored beside etcd and ZooKeeper, and compares the
//! ratios with their targets. `scripts/bench/README.md` explains the method.

mod bench;
mod data;
mod kv;
mod load;
mod plan;
mod report;
mod rounds;
mod sections;
mod usage;
mod wire;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Instant;

use bench::{ALONE, Bench, WITH_BASELINE, WITH_PEERS};
use report::Report;

fn main() -> ExitCode {
    let (mut plan, mut kinds, mut chosen) = (&plan::SHORT, WITH_PEERS, Vec::new());
    for word in std::env::args().skip(1) {
        match (
            word.as_str(),
            sections::ALL.iter().find(|(name, _)| *name == word),
        ) {
            ("smoke", _) => plan = &plan::SMOKE,
            ("short", _) => plan = &plan::SHORT,
            ("full", _) => plan = &plan::FULL,
            ("alone", _) => kinds = ALONE,
            ("baseline", _) => kinds = WITH_BASELINE,
            (_, Some(&section)) => chosen.push(section),
            (_, None) => {
                let names = sections::ALL.map(|(name, _)| name).join("|");
                eprintln!(
                    "unknown mode {word:?}\nusage: bench-cluster [smoke|short|full] [alone|baseline] [{names}]…"
                );
                return ExitCode::FAILURE;
            }
        }
    }
    if chosen.is_empty() {
        chosen.extend(sections::ALL);
    }

    println!("{}\n{}", usage::machine(), plan.note);
    println!(
        "CPU time and memory are sums over three servers.\n\
         A ratio compares the first column with the best of the others."
    );
    let (mut report, mut failed, start) = (Report::new(kinds != WITH_BASELINE), Vec::new(), Instant::now());
    for (name, run) in chosen {
        println!("\n== {name}");
        let begun = Instant::now();
        // The test library reports failures by panicking, and unwinding stops the section's servers.
        if catch_unwind(AssertUnwindSafe(|| run(&Bench::new(plan, kinds), &mut report))).is_err() {
            failed.push(name);
        }
        println!("({name} took {} s)", begun.elapsed().as_secs());
    }
    println!("\n== summary after {} s", start.elapsed().as_secs());
    report.print_summary();
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!(
        "FAILED sections, whose remaining targets are not counted: {}",
        failed.join(", ")
    );
    ExitCode::FAILURE
}
