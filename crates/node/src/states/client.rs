//! Carries out what [`StateClient`] says: asks the copies, and answers who saves or loads.

use super::StateKeeper;
use crate::{
    convention::{ProposeError, now},
    metrics::Metrics,
    task::boxed,
};
use odeon_cluster::states::{ClientAction, ClientEvent, StateAnswers, StateClient, StateCopies, StateOutcome};
use odeon_protocol::{
    control::Refusal,
    directory::Command,
    peer::{PeerReply, PeerRequest},
};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Between two looks at what is under way.
const LOOK: Duration = Duration::from_millis(20);
/// For a copy to answer: many states and a slow disk take long.
const ANSWER: Duration = Duration::from_secs(3);

/// Called once, with what came of a save or a load.
pub(crate) type StateReplyTo = Box<dyn FnOnce(Result<StateOutcome, Refusal>) + Send>;

/// What the client is told.
pub(super) enum ClientMessage {
    Event(ClientEvent<StateReplyTo>),
    Stop,
}

/// Runs until it is told to stop.
pub(super) async fn run(keeper: StateKeeper, metrics: Arc<Metrics>) {
    let StateKeeper { convention, asked: events, database, .. } = &keeper;
    let mut client = StateClient::default();
    loop {
        let batch = match client.is_busy() {
            true => timeout(LOOK, events.take()).await.unwrap_or_default(),
            false => events.take().await,
        };
        let copies = match database {
            // It is asked as the one copy that there is.
            Some(_) => StateCopies { number: 1, now: vec![convention.me()], ..StateCopies::default() },
            None => convention.directory(|directory| directory.state_copies().clone()),
        };
        let mut happened = Vec::with_capacity(batch.len());
        for message in batch {
            match message {
                ClientMessage::Event(event) => happened.push(event),
                ClientMessage::Stop => return events.close(),
            }
        }
        let actions = client.handle(&copies, now(), happened);
        metrics.states_waiting_seconds.set(client.oldest().map_or(0, |since| now().since(since).as_secs()));
        actions.into_iter().for_each(|action| act(&keeper, action));
    }
}

fn act(keeper: &StateKeeper, action: ClientAction<StateReplyTo>) {
    match action {
        ClientAction::Reply { reply, outcome } => reply(outcome),
        ClientAction::Ask { copy, turn, number, requests } => {
            let keeper = keeper.clone();
            tokio::spawn(boxed(async move {
                let answer = match &keeper.database {
                    Some(database) => database
                        .answer(&requests)
                        .await
                        .map(|replies| StateAnswers::Replies { is_whole: true, replies }),
                    None => {
                        match keeper.convention.call(copy, PeerRequest::States { number, requests }, ANSWER).await {
                            Ok(PeerReply::States(answers)) => Ok(answers),
                            Ok(_) => Err("its answer is to another question".to_owned()),
                            Err(error) => Err(error.to_string()),
                        }
                    }
                };
                keeper.asked.push(ClientMessage::Event(ClientEvent::Answered { copy, turn, answer }));
            }));
        }
        ClientAction::Want => {
            let (want, events) = (Command::KeepStates { number: 0, on: Vec::new() }, keeper.asked.clone());
            keeper.convention.hand_in(want, move |outcome| {
                if let Err(ProposeError::Denied(denied)) = outcome {
                    events.push(ClientMessage::Event(ClientEvent::Refused { why: denied.to_string() }));
                }
            });
        }
    }
}
