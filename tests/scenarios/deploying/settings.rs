//! Mistakes in settings and files, and what a command announces before it acts.

use super::{balance, bank, deploy_account, probe, says};
use crate::{harness::Convention, storage::text};
use std::fs;

#[test]
fn a_variable_stays_until_it_is_removed_by_name_and_a_mistyped_deployment_is_not_listed() {
    let convention = bank("--env A=1 first", &[]);
    let h1 = &convention.agents[0];
    let added = deploy_account(h1, "--dry-run --env B=3 first");
    assert!(added.out.contains("env B is set") && !added.out.contains("env A"), "{added:?}");
    says(&deploy_account(h1, "--dry-run --unset-env A first"), true, "env A is removed");
    says(&h1.odeon(&["deploy", "bnak", &probe(), "--", "account", "first"]), false, "belongs to the deployment bank");
    assert_eq!(h1.json(&["deployments"]).as_array().unwrap().len(), 1);
}

#[test]
fn a_file_is_checked_completely_before_its_first_table_is_deployed() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    let file = convention.agents[0].data.join("workers.toml");
    for (rest, why) in [
        ("env = { V = 1.10 }".to_owned(), "Put it in quotes"),
        (format!("[second]\npath = {:?}\nargs = ['board-flawed', 'panics']", probe()), "nothing was deployed"),
    ] {
        fs::write(&file, format!("[bank]\npath = {:?}\nargs = ['account', 'wide']\n{rest}\n", probe())).unwrap();
        says(&h1.odeon(&["apply", text(&file)]), false, why);
        assert_eq!(h1.json(&["deployments"])[0]["version"], 1);
    }
}

#[test]
fn an_import_with_the_wrong_type_for_a_name_imports_nothing() {
    let convention = bank("first", &[]);
    let h1 = &convention.agents[0];
    let file = convention.agents[0].data.join("states.jsonl");
    h1.json(&["state", "export", text(&file)]);
    let exported = fs::read_to_string(&file).unwrap();
    let line = exported.lines().find(|line| line.contains("probe.account/ann")).unwrap();
    let wrong = line.replace("/ann", "/eve").replace("\"probe.account\"", "\"probe.board\"");
    fs::write(&file, format!("{}\n{wrong}\n", line.replace("/ann", "/bob"))).unwrap();
    says(
        &h1.odeon(&["state", "import", "--partial", text(&file)]),
        false,
        "line 2: probe.account/eve: this name has type probe.account",
    );
    assert_eq!(balance(h1, "bob"), 0);
}

#[test]
fn a_memory_limit_is_named_as_the_cause_of_a_crash() {
    let convention = Convention::one(&[]);
    says(&deploy_account(&convention.agents[0], "--memory 2MiB first"), false, "--memory limits it to 2 MiB");
}

#[test]
fn actors_that_will_stop_or_lose_their_host_are_announced() {
    let mut convention = Convention::one(&[]);
    let token = convention.token("member");
    convention.spawn(&token, &["--capability", "teller=true"]).ready();
    let h1 = &convention.agents[0];
    says(&h1.odeon(&["deploy", "all", &probe()]), true, "version 1 is running");
    h1.json(&["create", "probe.counter", "--name", "pinned", "--on", "h1"]);
    h1.json(&["create", "probe.counter", "--on", "h2"]);
    let plan = h1.json(&["deploy", "all", &probe(), "--dry-run", "--requires", "teller"])["plan"].to_string();
    assert!(
        plan.contains("pinned will not run") && plan.contains("anonymous actors cannot move, so 1 of them"),
        "{plan}"
    );
    says(&deploy_account(h1, "first"), true, "version 1 is running");
    h1.json(&["create", "probe.teller", "--name", "tellers"]);
    h1.ask("tellers", "Balance", "");
    says(&h1.odeon(&["drain", "h2", "--dry-run"]), true, "troupes of probe.teller will be unavailable");
}
