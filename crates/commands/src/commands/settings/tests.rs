use super::{values::capabilities, *};
use crate::args::{Cli, Command};
use clap::Parser;
use odeon_node::{AgentConfig, WorkerCommand, capability};
use std::path::{Path, PathBuf};

fn parsed(line: &[&str]) -> Result<AgentConfig, CommandFailure> {
    merged(line).and_then(agent_config)
}

fn merged(line: &[&str]) -> Result<AgentSettings, CommandFailure> {
    let line = ["odeon", "agent"].iter().chain(line);
    match Cli::try_parse_from(line).expect("the line parses").command {
        Command::Agent(args) => read(&args),
        other => panic!("{other:?}"),
    }
}

#[test]
fn flags_override_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("odeon.toml");
    std::fs::write(&path, "name = 'file'\nhttp = 'off'\n[capability]\ngpu = 2\nzone = 'eu-1'\n").unwrap();
    let path = path.to_str().unwrap();
    let config = parsed(&["--config", path, "--name", "flag", "--capability", "gpu=3"]).unwrap();
    assert_eq!(config.name, "flag");
    assert_eq!(config.http, None);
    let shown: Vec<String> = config.capabilities.iter().map(|(key, value)| format!("{key} {value:?}")).collect();
    assert_eq!(shown, ["gpu Micros(3000000)", "zone Text(\"eu-1\")"]);
}

#[test]
fn the_file_may_have_texts_lists_and_tables() {
    let of = |text: &str| {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("odeon.toml");
        std::fs::write(&path, text).unwrap();
        parsed(&["--config", path.to_str().unwrap()]).map_err(|failure| failure.text)
    };
    let briefly = of("join = 'a:1,b:2'\nworker = 'probe --x'\ntoken-out = 'voter=/t'\ncapability = ['gpu=2', 'ssd']");
    let at_length = of(
        "join = ['a:1', 'b:2']\nworker = ['probe --x']\ntoken_out = { voter = '/t' }\n[capability]\ngpu = 2\nssd = true",
    );
    assert_eq!(format!("{briefly:?}"), format!("{at_length:?}"));
    assert_eq!(briefly.unwrap().join, ["a:1", "b:2"]);
    let wrong = of("name = 'x'\njoin = 7").unwrap_err();
    assert!(wrong.contains("line 2: expected a string, a list of strings, or a table"), "{wrong}");
}

fn of_file(text: &str) -> Result<AgentConfig, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("odeon.toml");
    std::fs::write(&path, text).unwrap();
    parsed(&["--config", path.to_str().unwrap()]).map_err(|failure| failure.text)
}

#[test]
fn a_setting_below_a_section_is_not_taken_for_a_capability() {
    for (text, key) in [
        ("name = 'x'\n[capability]\ngpu = 2\nlisten = '127.0.0.1:1'\n", "listen"),
        ("name = 'x'\n[capability]\ngpu = 2\ntoken-file = '/t'\n", "token-file"),
        ("name = 'x'\n[capability]\ngpu = 2\nlist = ['a']\n", "list"),
    ] {
        let wrong = of_file(text).unwrap_err();
        assert!(wrong.contains("line 4") && wrong.contains(key) && wrong.contains("above"), "{wrong}");
    }
}

#[test]
fn every_key_of_the_file_is_refused_below_the_capabilities() {
    // The error for an unknown key lists the known ones.
    let known = toml::from_str::<AgentSettings>("unknown = 1").unwrap_err().to_string();
    let keys: Vec<_> = known.split('`').skip(3).step_by(2).collect();
    assert!(keys.contains(&"backup_every") && keys.contains(&"http-cert") && keys.contains(&"state"), "{known}");
    for key in keys {
        let wrong = of_file(&format!("[capability]\n{key} = '1h'")).unwrap_err();
        assert!(wrong.contains("is not a capability"), "{key}: {wrong}");
    }
    assert!(of_file("capability = ['state=ohio']").unwrap().capabilities.contains_key("state"));
}

#[test]
fn every_key_can_be_spelled_with_hyphens() {
    let known = toml::from_str::<AgentSettings>("unknown = 1").unwrap_err().to_string();
    for key in AgentSettings::KEYS {
        assert!(known.contains(&format!("`{}`", key.replace('_', "-"))), "{key} needs an `alias`");
    }
}

#[test]
fn the_reloaded_settings_exist() {
    assert!(RELOADED.iter().all(|key| AgentSettings::KEYS.contains(key)));
}

#[test]
fn a_flag_replaces_a_whole_list_and_both_forms_of_the_token() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "join = ['a:1', 'b:2']\ntoken = 'file'\nrebalance = false\n").unwrap();
    let config = parsed(&["--config", file.path().to_str().unwrap(), "--join", "c:3", "--token-file", "/t"]).unwrap();
    assert_eq!(config.join, ["c:3"]);
    assert_eq!(config.token, None);
    assert_eq!(config.token_file, Some("/t".into()));
    assert!(!config.rebalances);
}

#[test]
fn a_quoted_value_is_a_string() {
    let config = of_file("\u{feff}[capability]\ncuda = \"12.10\"\nbuild = '007'\nx = 'true'\ngpu = 2\n").unwrap();
    let shown: Vec<_> = config.capabilities.iter().map(|(key, value)| format!("{key}={value}")).collect();
    assert_eq!(shown, ["build=\"007\"", "cuda=\"12.10\"", "gpu=2", "x=\"true\""]);
}

#[test]
fn addresses_are_accepted_in_their_usual_forms() {
    let config = parsed(&["--join", "10.0.0.1, b:7, ::1,[fe80::1], ,c"]).unwrap();
    assert_eq!(config.join, ["10.0.0.1:7400", "b:7", "[::1]:7400", "[fe80::1]:7400", "c:7400"]);
    let config = parsed(&["--listen", "127.0.0.1", "--http=::1", "--worker-listen", "a=x:1, b=x:2"]).unwrap();
    assert_eq!(config.listen.address.to_string(), "127.0.0.1:7400");
    assert_eq!(config.http.unwrap().address.to_string(), "[::1]:7480");
    assert_eq!(config.worker_listen["b"], "x:2");
}

#[test]
fn a_tilde_is_the_home_folder() {
    let home: PathBuf = from_environment("HOME").expect("tests run at home");
    assert_eq!(parsed(&["--data=~/odeon"]).unwrap().data, home.join("odeon"));
    assert_eq!(at_home("/a/~".into()), PathBuf::from("/a/~"));
}

#[test]
fn a_flag_can_turn_off_a_switch_of_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("odeon.toml");
    std::fs::write(&path, "bootstrap = true\nwitness = true\n").unwrap();
    let file: &[&str] = &["--config", path.to_str().unwrap()];
    let cases: [(&[&str], _); 3] = [
        (&[], (true, true)),
        (&["--bootstrap", "--witness=no"], (true, false)),
        (&["--witness", "--bootstrap=0"], (false, true)),
    ];
    for (flags, expected) in cases {
        let config = parsed(&[file, flags].concat()).unwrap();
        assert_eq!((config.bootstrap, config.witness), expected, "{flags:?}");
    }
}

#[test]
fn a_comma_is_a_part_of_a_capability() {
    let config = parsed(&["--capability", "note=a,b"]).unwrap();
    assert_eq!(format!("{:?}", config.capabilities), r#"{"note": Text("a,b")}"#);
}

#[test]
fn settings_that_need_a_restart_are_named() {
    let now = merged(&["--capability", "gpu=1", "--worker", "probe"]).unwrap();
    let new = merged(&["--capability", "gpu=2", "--worker", "poll", "--http", "off"]).unwrap();
    assert_eq!(needing_restart(&now, &new), ["http", "worker"]);
    assert!(needing_restart(&now, &now).is_empty());
}

#[test]
fn each_mistake_names_flag_and_form() {
    for (line, expected) in [
        (["--capability", "=2"], "--capability =2"),
        (["--worker-listen", "poll"], "NAME=ADDR"),
        (["--token-out", "voter"], "ROLE=FILE"),
        (["--listen", "no where:1"], "host:port"),
        (["--config", "/does/not/exist.toml"], "exist.toml"),
    ] {
        let failure = parsed(&line).unwrap_err();
        assert!(failure.text.contains(expected), "{}", failure.text);
    }
}

/// The fuzz target for the configuration file. It does not resolve addresses, so it needs no name server.
fn file(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(file) = toml::from_str::<AgentSettings>(text) else { return };
    if let Ok(all) = capabilities(&file.capability) {
        assert!(all.iter().all(|(key, value)| capability::parse(&format!("{key}={value}")).is_ok()));
    }
    file.worker.iter().for_each(|worker| drop(WorkerCommand::parse(worker)));
}

#[test]
fn no_file_makes_it_panic() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus");
    odeon_testkit::fuzz::run(&corpus, ("agent_config", file));
}

#[test]
fn unknown_keys_of_the_file_are_refused() {
    assert!(toml::from_str::<AgentSettings>("nmae = 'x'").unwrap_err().to_string().contains("nmae"));
}
