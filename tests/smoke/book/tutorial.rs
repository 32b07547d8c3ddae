//! Follows `docs/start.md`.
//!
//! `cargo build` and `cargo test` would compile Odeon and its dependencies again, so these tests call `rustc` with the libraries that are
//! already built. `.ci/long new-crate` uses Cargo.

use super::{Machine, home, page::Page};
use crate::harness::{executable, wait_for};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Returns the directory with the executable of the crate that `odeon new counter` creates.
pub(super) fn counter() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| {
        let home = home();
        let built = Path::new(env!("CARGO_TARGET_TMPDIR")).join("book");
        let mut machine = Machine::new("127.0.0.1", home.path());
        machine.types("odeon new counter");
        machine.directory.push("counter");
        compile(&machine, &built, &[]);
        built
    })
}

/// Compiles the crate in the machine's current directory to `folder/counter`.
fn compile(machine: &Machine, folder: &Path, flags: &[&str]) {
    let packages = executable("odeon").with_file_name("build");
    fs::create_dir_all(folder).expect("a directory for the executable");
    let mut rustc = machine.command("rustc --edition 2024 src/main.rs --crate-name counter -D warnings");
    rustc.env("CARGO_CRATE_NAME", "counter").args(flags).arg("--out-dir").arg(folder);
    for output in entries(&packages).flat_map(|package| outputs(&package)) {
        rustc.arg(format!("-Ldependency={}", output.display()));
    }
    for name in ["odeon", "tokio"] {
        let library = newest_library(&packages.join(name));
        for extension in ["rlib", "rmeta"] {
            rustc.arg(format!("--extern={name}={}", library.with_extension(extension).display()));
        }
    }
    let ran = rustc.output().expect("rustc starts");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("an entry").path())
}

/// Returns the output folder of each build of a package.
fn outputs(package: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    entries(package).map(|build| build.join("out"))
}

fn newest_library(package: &Path) -> PathBuf {
    let files = outputs(package).flat_map(|output| entries(&output));
    let libraries = files.filter(|file| file.extension().is_some_and(|extension| extension == "rlib"));
    let newest = libraries.max_by_key(|file| file.metadata().and_then(|data| data.modified()).expect("its time"));
    newest.expect("the tests are built with it")
}

/// Runs a command whose comment says what it prints.
#[track_caller]
fn check(machine: &Machine, line: &str) {
    let (_, comment) = line.split_once("# prints ").expect("the page says what it prints");
    assert_eq!(Some(machine.types(line).trim()), comment.split(',').next(), "{line}");
}

#[test]
fn a_durable_actor_survives_a_killed_host_and_a_second_version() {
    let home = home();
    let mut page = Page::open("docs/start.md");
    let [first, second] = &page.blocks("rust")[..] else { panic!("the page has two versions") };
    // `tests/packages.sh` and `python/tests/wheel.sh` install Odeon.
    page.take("cargo install");
    page.take("python3 -m venv");
    page.take("pip install");
    let mut machine = Machine::new("127.0.0.1", home.path());
    machine.types(&page.take("odeon new counter"));
    machine.directory.push(page.take("cd counter").trim_start_matches("cd "));
    let source = machine.directory.join("src/main.rs");
    let target = machine.directory.join("target/debug");
    let created = fs::read_to_string(&source).expect("the source");
    let test = created.strip_prefix(first).expect("the page shows what `odeon new` creates");
    page.take("cargo test");
    compile(&machine, &target.join("test"), &["--test"]);
    assert!(machine.types(&target.join("test/counter").display().to_string()).contains("1 passed"));

    machine.runs_dev(&page.take("odeon dev"));
    page.take("cargo build");
    compile(&machine, &target, &[]);
    machine.types(&page.take("odeon --host h1 deploy"));
    (0..2).for_each(|_| check(&machine, &page.take("odeon --host h")));
    assert!(machine.types(&page.take("odeon --host h1 names")).contains("counter.counter/visits"));

    machine.types(&page.take("odeon --host h1 move"));
    machine.types(&page.take("odeon dev --kill h3"));
    page.take("sleep 5");
    let ask = page.take("odeon --host h1 ask");
    // Instead of sleeping, repeat the command, as the page allows.
    wait_for("the actor to fail over", || machine.command(&ask).output().ok().filter(|ran| ran.status.success()));
    check(&machine, &ask);
    machine.types(&page.take("odeon dev --restart h3"));
    let status = page.take("odeon --host h1 status");
    wait_for("failover", || {
        machine.types(&status).lines().any(|line| line.starts_with("failover") && line.ends_with("yes")).then_some(())
    });

    page.take("cargo build");
    let deploy = page.take("odeon --host h1 deploy");
    fs::write(&source, second.replace("#[data(was = \"count\")]", "")).expect("the source");
    compile(&machine, &target, &[]);
    let refused = machine.command(&deploy).output().expect("it starts");
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("was = "), "{refused:?}");
    fs::write(&source, format!("{second}{test}")).expect("the source");
    compile(&machine, &target, &[]);
    machine.types(&deploy);
    machine.types(&page.take("odeon --host h2 ask"));
    (0..2).for_each(|_| check(&machine, &page.take("odeon --host h3 ask")));
    // `getting_started_one_agent_at_a_time` follows the rest of the page.
    page.take("odeon agent --name h1 --bootstrap");
    kill_and_restart_every_host(&machine);
    assert!(machine.interrupts(), "Ctrl-C stops it");
    only_fresh_discards_the_states(&mut machine);
}

fn only_fresh_discards_the_states(machine: &mut Machine) {
    let fewer = machine.command("odeon dev --hosts 2").output().expect("it starts");
    assert!(String::from_utf8_lossy(&fewer.stderr).contains("--fresh"), "{fewer:?}");
    let project = machine.directory.clone();
    for (directory, line, has_states) in [
        (machine.home.clone(), "odeon dev --hosts 1 --fresh", false),
        (project.clone(), "odeon dev --hosts 4", true),
        (project, "odeon dev --hosts 1 --fresh", false),
    ] {
        machine.directory = directory;
        machine.runs_dev(line);
        assert_eq!(machine.types("odeon --host h1 state list").contains("visits"), has_states, "{line}");
        if has_states {
            check(machine, "odeon --host h4 ask counter.counter/visits Count # prints 7");
        }
        assert!(machine.interrupts(), "Ctrl-C stops it");
    }
}

fn kill_and_restart_every_host(machine: &Machine) {
    let code = |line: &str| machine.command(line).output().expect("it starts").status.code();
    assert_eq!(code("odeon dev --kill h4"), Some(4));
    assert_eq!([code("odeon dev --kill h1"), code("odeon dev --kill h1")], [Some(0); 2]);
    assert_eq!(code("odeon dev"), Some(1), "a second `odeon dev` must not delete the data of the first");
    let doctor = machine.command("odeon --host h1 doctor").output().expect("it starts");
    let advice = String::from_utf8_lossy(&doctor.stdout);
    assert!(advice.contains("odeon dev --restart h1") && !advice.contains("--bootstrap"), "{advice}");
    assert_eq!([code("odeon dev --kill h2"), code("odeon dev --kill h3")], [Some(0); 2]);
    assert!(machine.types("odeon dev --restart h1").contains("Still down: h2, h3"));
    // The last of these restarts a running host.
    ["h2", "h3", "h1"].into_iter().for_each(|host| drop(machine.types(&format!("odeon dev --restart {host}"))));
    let ask = "odeon --host h1 ask counter.counter/visits Count # prints 7";
    wait_for("the actor to start", || machine.command(ask).output().ok().filter(|ran| ran.status.success()));
    check(machine, ask);
}

#[test]
fn the_program_runs_without_an_agent() {
    let home = home();
    let mut machine = Machine::new("127.0.0.1", home.path());
    let log = machine.runs(&counter().join("counter").display().to_string(), &[]);
    wait_for("the notice", || {
        fs::read_to_string(&log)
            .is_ok_and(|printed| printed.contains("running standalone, without an agent"))
            .then_some(())
    });
    assert!(machine.interrupts(), "Ctrl-C stops it");
}
