//! Running seeds, and noticing their panics.

use odeon_testkit::{panics, seeds::run_all};

#[test]
fn a_panic_that_a_task_catches_is_an_error() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let run = |task: fn()| {
        panics::watch(|| {
            runtime.block_on(async {
                tokio::spawn(async move { task() });
                tokio::task::yield_now().await;
            });
        })
    };
    assert_eq!(run(|| {}), Ok(()));
    assert!(run(|| panic!("in a task")).unwrap_err().contains("in a task"));
    assert_eq!(run(|| {}), Ok(()), "that was before");
}

fn run(seed: u64) -> Result<u64, String> {
    assert_ne!(seed, 3, "three");
    if seed == 5 { Err("5: five".to_owned()) } else { Ok(seed) }
}

#[test]
fn a_panicking_seed_is_reported_with_the_other_failures() {
    let all = |seeds| panics::watch(|| run_all(&seeds, run, String::len, String::clone));
    assert_eq!(all(0..3).map(|reports| reports.len()), Ok(3));
    let found = all(0..8).unwrap_err();
    assert!(found.contains("2 of 8 seeds") && found.contains("\n3: ") && found.contains("\n5: five"), "{found}");
}
