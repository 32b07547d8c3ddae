//! Saves that bypass the controller.

use super::*;
use crate::NamePlace;
use odeon_protocol::{
    control::{ToAgent, encode},
    limits::LARGE_FRAME_BYTES,
    state::{SaveId, StateSave},
};

#[test]
fn only_a_small_save_by_the_running_holder_bypasses_the_controller() {
    let mut world = World::new();
    let passed = Arc::new(Queue::default());
    let sink = passed.clone();
    world.router.saves = Some(Box::new(move |save| sink.push(save)));
    world.router.resolved(&"here".into(), NamePlace { place: at(ME, 2, 1), epoch: 5 });
    world.router.resolved(&"far".into(), NamePlace { place: at(FAR, 2, 1), epoch: 5 });
    let cases = [
        (W1, "here", 5, 10, true),
        (W2, "here", 5, 10, false),
        (W1, "here", 4, 10, false),
        (W1, "here", 6, 10, false),
        (W1, "far", 5, 10, false),
        (W1, "starting", 5, 10, false),
        (W1, "here", 5, LARGE_FRAME_BYTES, false),
    ];
    for (worker, name, epoch, bytes, bypasses) in cases {
        let id = SaveId { epoch, number: 1 };
        let state = Some(vec![0; bytes].into());
        let save = Box::new(StateSave { name: name.into(), id, type_name: "t".into(), at: 0, state });
        let body = encode(&ToAgent::SaveState { request: 9, save });
        world.take(worker, &Frame::new(Header::new(Kind::Control), &[], &body));
        let taken = (passed.take_now().len(), world.events.take_now().len());
        assert_eq!(taken, if bypasses { (1, 0) } else { (0, 1) }, "{worker} saves {bytes} bytes of {name} at {epoch}");
    }
}
