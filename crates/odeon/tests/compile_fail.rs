//! Tests that incorrect uses of the API fail to compile, with an error that explains the fix.
//!
//! Run `TRYBUILD=overwrite cargo test --test compile_fail` to update the expected compiler output.

use std::{fs, path::Path, process::Command};

/// This file's error comes from constant evaluation, and quotes the standard library if its source is installed.
const QUOTES_STD: &str = "actor_same_names.rs";

fn has_source_of_std() -> bool {
    let sysroot = Command::new("rustc").args(["--print", "sysroot"]).output().expect("rustc runs").stdout;
    Path::new(String::from_utf8_lossy(&sysroot).trim()).join("lib/rustlib/src").exists()
}

#[test]
fn wrong_uses_are_refused_at_the_users_line() {
    let cases = trybuild::TestCases::new();
    let files = fs::read_dir("tests/ui").expect("it is there").map(|entry| entry.expect("it reads").path());
    let is_stable = |file: &Path| !file.ends_with(QUOTES_STD) || !has_source_of_std();
    files
        .filter(|file| file.extension().is_some_and(|end| end == "rs") && is_stable(file))
        .for_each(|file| cases.compile_fail(file));
}
