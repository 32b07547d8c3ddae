//! **CC-7.** A running agent kills only unresponsive workers, which are those that stall while the agent keeps running.

use crate::convention::stage::StageTurn;
use std::time::Duration;

/// A worker that goes on has long heard and said by then what there was to hear and say. As long it has at its beginning.
const HEARD: Duration = Duration::from_millis(500);

/// A worker is killed that had run beside its agent for so long.
pub fn killed((host, process): StageTurn, beside: Duration) -> Result<(), String> {
    match beside < HEARD {
        true => Ok(()),
        false => {
            Err(format!("the agent of h{host} kills process {process}, which has done for {beside:?} what it is told"))
        }
    }
}
