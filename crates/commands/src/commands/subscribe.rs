//! `odeon subscribe`: prints the messages of a topic.

use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    output, signals,
};
use odeon_protocol::topic::check_topic;
use std::pin::pin;

pub(crate) async fn run(client: &AgentClient, topic: &str, count: Option<u64>) -> CommandOutcome {
    check_topic(topic).map_err(CommandFailure::usage)?;
    let subscription = client.admin.subscribe_json(topic).await?;
    output::note(format!("subscribed to {topic}. Press Ctrl-C to stop"));
    let mut stopped = pin!(signals::wait());
    let mut gone = pin!(output::reader_gone());
    let mut printed = 0;
    while count != Some(printed) {
        tokio::select! {
            stopped = &mut stopped => return stopped,
            () = &mut gone => break,
            next = subscription.next() => match next {
                Some(Ok(json)) => {
                    output::line(&*json);
                    printed += 1;
                }
                Some(Err(missed)) => output::note(format!("messages missed: {missed}")),
                None => return Err(disconnected(client)),
            },
        }
    }
    Ok(())
}

fn disconnected(client: &AgentClient) -> CommandFailure {
    match client.admin.refusal() {
        Some(why) => CommandFailure::new(ExitStatus::Refused, format_args!("subscribe: {why}")),
        None => CommandFailure::new(ExitStatus::NoAgent, "subscribe: lost the connection to the agent"),
    }
}
