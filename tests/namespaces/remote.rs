//! A machine without an agent uses a cluster.

use crate::{harness::executable, network::HOSTS, world::World};
use std::process::Command;

#[test]
#[ignore = "needs network namespaces"]
fn a_machine_without_an_agent_deploys_and_asks() {
    let world = World::empty(4).form(3);
    let agent = &world.agents[0];
    let probe = executable("probe");
    let outside = |role: &str, program: &std::path::Path, args: &[&str]| {
        let token = agent.json(&["token", "create", "--role", role])["token"].take();
        let mut command = Command::new("ip");
        command.args(["netns", "exec", HOSTS[3]]).arg(program).args(args).env_remove("ODEON_AGENT");
        let output =
            command.env("ODEON_REMOTE", &agent.quic).env("ODEON_TOKEN", token.as_str().expect("a token")).output();
        let output = output.expect("the program starts");
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let deployed =
        outside("admin", &executable("odeon"), &["deploy", "boards", probe.to_str().expect("UTF-8"), "--", "board-v1"]);
    assert!(deployed.contains("version 1 is running"), "{deployed}");
    assert_eq!([(); 2].map(|()| outside("client", &probe, &["remote", &agent.quic])), ["1\n", "2\n"]);
}
