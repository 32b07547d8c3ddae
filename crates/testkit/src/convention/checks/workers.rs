//! **CC-7.** A running agent kills only unresponsive workers, which are those that stall while the agent keeps running.

use crate::convention::stage::StageTurn;
use std::time::Duration;

/// The time within which a worker that has just started or resumed has caught up with its agent's messages.
const CATCH_UP_TIME: Duration = Duration::from_millis(500);

/// Checks the kill of a worker that had been running together with its agent for the duration `beside`.
pub fn killed((host, process): StageTurn, beside: Duration) -> Result<(), String> {
    match beside < CATCH_UP_TIME {
        true => Ok(()),
        false => {
            Err(format!("the agent of h{host} kills process {process}, which has done for {beside:?} what it is told"))
        }
    }
}
