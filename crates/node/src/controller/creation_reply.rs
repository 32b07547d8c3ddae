//! Replies to creations. If a reply cannot reach the creator, the new anonymous actor is stopped again.

use super::{ControllerEvent, CreationReply, Placement, enqueue};
use odeon_cluster::names::wait_of;
use odeon_protocol::{
    Reason, WorkerId,
    control::{FromAgent, Placed, Refusal, Spec},
};
use odeon_router::RouterHandle;
use odeon_sys::queue::Queue;
use std::sync::Arc;
use tokio::time::Instant;

/// Stops an anonymous actor whose creator is gone, because nothing else knows its address.
pub(super) fn undo_creation(events: &Queue<ControllerEvent>, placement: &Placement) {
    let Placed { address, created, .. } = &placement.placed;
    if *created && address.name().is_none() {
        let address = address.clone();
        enqueue(events, move |controller| controller.end(&address, false));
    }
}

/// Returns the reply to the request of a local process.
pub(super) fn reply_to(
    router: RouterHandle,
    events: Arc<Queue<ControllerEvent>>,
    process: WorkerId,
    request: u64,
) -> CreationReply {
    Box::new(move |result| {
        let placed = result.as_ref().map(|placement| placement.placed.clone()).map_err(Clone::clone);
        let heard = router.try_send_control(process, &FromAgent::Created { request, result: placed });
        if let (false, Ok(unheard)) = (heard, result) {
            undo_creation(&events, &unheard);
        }
    })
}

/// Stops an actor that is placed after the caller's timeout, because the caller no longer expects it.
pub(super) fn undo_if_late(events: Arc<Queue<ControllerEvent>>, spec: &Spec, reply: CreationReply) -> CreationReply {
    let until = Instant::now() + wait_of(spec);
    Box::new(move |result| {
        reply(match result {
            Ok(placement) if Instant::now() >= until => {
                undo_creation(&events, &placement);
                Err(Refusal::new(Reason::StartFailed, "the actor was placed after its creator had timed out"))
            }
            result => result,
        });
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_cluster::names::by_key;
    use odeon_protocol::{Address, Direct};
    use tokio::{sync::oneshot, time::advance};

    #[tokio::test(start_paused = true)]
    async fn only_a_late_anonymous_actor_is_stopped() {
        let anonymous = Address::Direct(Direct::NONE);
        let named = Address::named("t/key", false);
        for (address, is_late, stops) in [(anonymous.clone(), false, 0), (anonymous, true, 1), (named, true, 0)] {
            let events = Arc::new(Queue::default());
            let spec = by_key("t/key").unwrap();
            let (sender, mut replied) = oneshot::channel();
            let reply = undo_if_late(events.clone(), &spec, Box::new(move |result| _ = sender.send(result.is_err())));
            advance(wait_of(&spec) / if is_late { 1 } else { 2 }).await;
            reply(Ok(Placement {
                placed: Placed { address, created: true, host: String::new() },
                place: Direct::NONE,
                epoch: 0,
            }));
            assert_eq!(replied.try_recv(), Ok(is_late));
            assert_eq!(events.take_now().len(), stops);
        }
    }
}
