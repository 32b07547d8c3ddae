//! Groups the commands in `odeon --help`, and adds examples to their help texts.

use super::Cli;
use clap::{Command, CommandFactory};

pub(crate) const GROUPS: [(&str, &[&str]); 7] = [
    ("Try it", &["demo", "new", "dev"]),
    (
        "Run a cluster",
        &[
            "agent",
            "secret",
            "token",
            "status",
            "hosts",
            "capability",
            "drain",
            "undrain",
            "rebalance",
            "leave",
            "evict",
        ],
    ),
    ("Deploy code", &["deploy", "deployments", "rollback", "apply", "undeploy", "workers", "run"]),
    (
        "Work with actors",
        &[
            "create",
            "ask",
            "tell",
            "subscribe",
            "stop",
            "delete",
            "move",
            "names",
            "actors",
            "reminders",
            "tasks",
            "deliveries",
            "troupes",
            "types",
        ],
    ),
    ("Protect data", &["state", "backup", "restore", "recover"]),
    ("Troubleshoot", &["doctor", "top", "inspect", "logs", "events", "health", "dead-letters", "log-level", "links"]),
    ("Other", &["bench", "completions"]),
];

/// Each example appears in the help of the command that it begins with. Text after ` #` is a comment.
const EXAMPLES: &[&str] = &[
    "demo --stay",
    "new shop",
    "new --python shop",
    "new shop --odeon ../odeon # depend on this clone of Odeon",
    "dev --reload # three hosts that run the project in this folder, and follow its changes",
    "dev target/debug/shop # three hosts that run this worker",
    "dev --hosts 5 # five empty hosts, for `odeon --host h1 deploy`",
    "dev --kill h2 # in another terminal",
    "dev --restart h2",
    "agent --join a,b,c --expect 3 --secret-file /etc/odeon.secret # the same on a, b and c",
    "agent --join 10.0.0.1:7400 --token-file /etc/odeon.token # a further host",
    "agent --bootstrap # a cluster of one host",
    "agent --config /etc/odeon.toml",
    "secret new # write this to a file, and copy it to every seed",
    "secret member /etc/odeon.secret",
    "token create",
    "token create --role member --ttl 1h --uses 1",
    "token create --role admin --ttl 90d # for deploying with --remote",
    "hosts --watch",
    "capability set gpu=2 zone=eu-1",
    "drain h2 --dry-run",
    "undrain h2",
    "rebalance --dry-run",
    "evict h4",
    "deploy shop target/release/shop",
    "deploy shop target/release/shop --dry-run # only print the plan",
    "deploy shop target/release/shop --canary h2 --trial 1m",
    "deploy shop target/release/shop --env REGION=eu -- --verbose",
    "deploy shop target/release/shop --remote 10.0.0.1:7400 # with an admin token in ODEON_TOKEN",
    "deploy shop.py # a Python script and its dependencies, under the name shop",
    "deployments shop --history",
    "rollback shop",
    "rollback shop --to 7",
    "apply workers.toml --dry-run",
    "undeploy shop",
    "workers restart w1",
    "run target/release/shop",
    "create shop.cart --name carts/ann",
    "create images.resizer --requires 'gpu >= 1' --wait 30s",
    "ask shop.cart/ann Total",
    r#"ask shop.cart/ann Add '{"item": "tea"}' --timeout 30s"#,
    "ask shop.cart/ann Checkout --existing --idempotency-key order-17",
    r#"tell shop.cart/ann Add '{"item": "tea"}'"#,
    "tell shop.cart/ann Add @item.json --settled",
    "subscribe room/42",
    "subscribe orders --count 1 # wait for the next message",
    "stop shop.cart/ann",
    "stop shop.cart/ann --kill # if its handler is stuck",
    "delete shop.cart/ann",
    "delete --type shop.cart --yes",
    "reminders --type shop.order --limit 20",
    "reminders retry shop.order/17 expire",
    "reminders cancel shop.order/17 expire",
    "tasks --type shop.order --limit 20",
    "tasks retry shop.order/17 charge",
    "tasks cancel shop.order/17 charge",
    "deliveries --stuck",
    "deliveries retry bank.account/ann 12-3",
    "deliveries return bank.account/ann 12-3",
    "deliveries discard bank.account/ann 12-3",
    "actors --sort mailbox --limit 10 # the fullest mailboxes",
    "names --type shop.cart --search ann",
    "types shop.cart",
    "top --watch",
    "inspect shop.cart/ann",
    "logs --actor shop.cart/ann --since 1h",
    "logs -f --level warn --host h2",
    "events --since 2h",
    "move shop.cart/ann h3",
    "state show shop.cart/ann",
    "state rows chat.room/lobby --after 100",
    "state export states.jsonl",
    "state import states.jsonl --replace",
    "backup odeon.backup",
    "backup - # for a pipe",
    "restore odeon.backup --name h1 --data /var/lib/odeon",
    "recover --data /var/lib/odeon",
    "log-level info,odeon_convention=debug",
    "links close h2",
    "bench host.ask --seconds 5",
    "completions bash # write this to /etc/bash_completion.d/odeon",
];

/// Returns the command line with its complete help.
pub(crate) fn command() -> Command {
    let root = Cli::command().mut_subcommands(with_examples);
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        template.push_str(&format!("\n{title}:\n"));
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            template.push_str(&format!("  {:<13} {about}\n", command.get_name()));
        }
    }
    root.help_template(
        template + "\nOptions:\n{options}\n\nRun `odeon COMMAND --help` for the options and examples of a command.",
    )
}

fn with_examples(command: Command) -> Command {
    let own = EXAMPLES.iter().filter(|example| example.split(' ').next() == Some(command.get_name()));
    let lines: String = own.map(|example| format!("\n  odeon {}", example.replace(" #", "  #"))).collect();
    if lines.is_empty() { command } else { command.after_help(format!("Examples:{lines}")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use odeon_node::WorkerCommand;

    #[test]
    fn every_command_is_in_one_group() {
        let root = command();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        let mut visible: Vec<_> =
            root.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name).collect();
        grouped.sort_unstable();
        visible.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn every_example_parses() {
        for example in EXAMPLES {
            let words = WorkerCommand::parse(&format!("odeon {}", example.split(" #").next().unwrap())).unwrap().args;
            let parsed = Cli::try_parse_from(["odeon".to_owned()].into_iter().chain(words));
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
    }
}
