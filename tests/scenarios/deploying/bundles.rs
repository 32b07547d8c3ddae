//! Python scripts as workers and as deployments. These tests need Python 3.11 or later.
//!
//! The scripts replace themselves with the probe, and their `odeon` package has only the bundler, so no extension module is needed.

use crate::{
    deploying::says,
    harness::{Agent, Convention, Ran, executable, wait_for},
};
use serde_json::json;
use std::{fs, process::Command};
use tempfile::TempDir;

/// A folder with the virtualenv `venv` and the program `shop/app.py`.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().expect("a folder"));
        let script = r#"python3 -m venv --without-pip venv && mkdir shop && cd venv/lib/*/site-packages &&
            mkdir odeon && touch odeon/__init__.py only_in_venv.py && cp -R "$0/../python/odeon/bundle" odeon"#;
        let made = Command::new("sh").args(["-c", script, env!("CARGO_MANIFEST_DIR")]).current_dir(&project.0).status();
        assert!(made.expect("sh runs").success(), "these tests need python3");
        project.write_script("import only_in_venv");
        project
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write_script(&self, first_line: &str) {
        let run = format!("os.execv({:?}, ['probe', *sys.argv[1:]]) # odeon.run()", executable("probe"));
        fs::write(self.path("shop/app.py"), format!("{first_line}\nimport os, sys\n{run}\n")).expect("it is writable");
    }

    /// Runs a command in the activated virtualenv.
    fn odeon(&self, agent: &Agent, words: &str) -> Ran {
        let mut command = Command::new(executable("odeon"));
        command.arg("--agent").arg(agent.data.join("agent.sock")).args(words.split(' ')).current_dir(&self.0);
        command.env("VIRTUAL_ENV", self.path("venv")).env_remove("ODEON_PYTHON").env_remove("PYTHONPATH");
        Ran::new(command.output().expect("odeon starts"))
    }
}

#[test]
fn a_script_is_run_by_the_interpreter_of_its_virtualenv() {
    let project = Project::new();
    let worker = project.path("shop/app.py siblings");
    let convention = Convention::one(&["--python", &project.path("venv/bin/python"), "--worker", &worker]);
    let h1 = &convention.agents[0];
    assert_eq!(h1.children().len(), 3);
    says(&project.odeon(h1, "run shop/app.py board-v1"), true, "runs shop/app.py");
    wait_for("its types", || h1.odeon(&["types"]).out.contains("probe.board").then_some(()));
}

#[test]
fn a_bundle_runs_on_the_hosts_that_have_its_interpreter() {
    let project = Project::new();
    let mut convention = Convention::one(&[]);
    says(&project.odeon(&convention.agents[0], "deploy shop/app.py"), false, "cannot run on h1, because");
    let token = convention.token("member");
    convention.spawn(&token, &["--python", &project.path("venv/bin/python")]).ready();
    let h1 = &convention.agents[0];
    let h2 = &convention.agents[1];
    assert_eq!(h2.json(&["capability", "list"])[0]["from"], "found");
    wait_for("the capability", || {
        let hosts = h1.json(&["hosts"]);
        hosts.as_array()?.iter().any(|host| host["state"] == "up" && host["capabilities"] != json!({})).then_some(())
    });
    says(&project.odeon(h1, "deploy shop/app.py -- siblings"), true, "cannot run on h1, because");
    assert_eq!(h1.ask("probe.counter/a", "Get", "")["host"], "h2");
    let first = h2.children();
    assert_eq!((first.len(), fs::read_dir(h2.data.join("unpacked")).unwrap().count()), (3, 1));
    says(&project.odeon(h1, "deploy app shop"), true, "nothing to deploy");
    fs::write(project.path("all.toml"), "[app]\npath = 'shop'\nargs = ['siblings']\nno_dependencies = true").unwrap();
    says(&project.odeon(h1, "apply all.toml"), true, "nothing to deploy");

    for (line, message) in
        [("import flacon", "ModuleNotFoundError: No module named 'flacon'"), ("x = (", "SyntaxError")]
    {
        project.write_script(line);
        let refused = project.odeon(h1, "deploy shop/app.py");
        says(&refused, false, message);
        says(&refused, false, "app.py\", line ");
    }
    wait_for("only the first version", || (h2.children() == first).then_some(()));

    // An executable needs no interpreter, and a rollback needs it again.
    let native = format!("deploy app {}", executable("probe").display());
    says(&project.odeon(h1, &format!("{native} --no-dependencies")), false, "only to a Python script");
    says(&project.odeon(h1, &native), true, "version 2 for h1, h2:");
    says(&project.odeon(h1, "rollback app"), true, "version 3 for h2:");
    says(&project.odeon(h1, "deploy app venv"), false, "no Python program");
    says(&project.odeon(h1, "deploy app"), false, "odeon deploy NAME PATH");
}
