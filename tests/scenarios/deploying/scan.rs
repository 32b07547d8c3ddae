//! The check of every stored state, with as many as a large service has. `.ci/long deployments` runs it.

use super::{bank, deploy_account, says};
use crate::{harness::status_of, storage::text};
use std::{
    fs::{self, File},
    io::{BufWriter, Write},
    time::Instant,
};

const STATES: usize = 100_000;
const MISFIT: usize = 73_219;

#[test]
#[ignore = "it imports 100,000 states"]
fn a_dry_run_finds_the_one_stored_value_that_does_not_fit() {
    let convention = bank("wide", &[]);
    let h1 = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    h1.json(&["state", "export", text(&file)]);
    let exported = fs::read_to_string(&file).unwrap();
    let line = exported.lines().find(|line| line.contains("probe.account/ann")).unwrap();
    let mut lines = BufWriter::new(File::create(&file).unwrap());
    for key in 0..STATES {
        let cents = if key == MISFIT { 1 << 40 } else { key };
        let line = line.replace("\"cents\":500", &format!("\"cents\":{cents}")).replace("/ann", &format!("/{key}"));
        writeln!(lines, "{line}").unwrap();
    }
    lines.flush().unwrap();
    assert_eq!(h1.json(&["state", "import", "--partial", text(&file)])["states"], STATES);

    // This resets the peak, so that the import does not count.
    fs::write(format!("/proc/{}/clear_refs", h1.pid()), "5").unwrap();
    let megabytes = |field| status_of(h1.pid(), field).unwrap() / 1024;
    let before = megabytes("VmRSS:");
    let began = Instant::now();
    let ran = deploy_account(h1, "--dry-run first");
    println!(
        "the dry run took {:?}. The agent had {before} MiB before, and {} MiB at most",
        began.elapsed(),
        megabytes("VmHWM:")
    );
    says(&ran, false, &format!("This affects probe.account/{MISFIT} ("));
    assert!(ran.out.contains(&format!("of {} stored states", STATES + 1)) && !ran.err.contains("more"), "{ran:?}");
}
