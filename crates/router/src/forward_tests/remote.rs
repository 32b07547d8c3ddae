//! Tests the frames that are refused from remote clients.

use super::*;
use odeon_protocol::hash::fnv1a;

fn frame(kind: Kind, from: Direct, name: &str) -> BytesMut {
    let header = Header { from, to: at(ME, 3, 9), type_id: fnv1a(name), ..Header::new(kind) };
    BytesMut::from(&Frame::new(header, &[], b"body").bytes()[..])
}

#[tokio::test]
async fn no_kind_of_frame_takes_a_remote_clients_pickle_to_another_process() {
    let mut world = World::new();
    let own = at(ME, 2, 1);
    let forged = at(ME, 3, 1);
    let ordinary = frame(Kind::Tell, own, "shop.Add");
    for kind in [Kind::Tell, Kind::Ask, Kind::Reply, Kind::Returned, Kind::Publish] {
        let mut frames =
            vec![frame(kind, own, "odeon.Pickled"), ordinary.clone(), frame(kind, forged, "odeon.Pickled")];
        world.router.refuse_pickles(W1, &mut frames);
        assert_eq!(frames, std::slice::from_ref(&ordinary), "{kind:?}");
    }
    assert!(world.out(W2).await.is_empty());
    let returned = world.out(W1).await;
    let reasons: Vec<_> = returned.iter().map(|frame| frame.reason().unwrap().0).collect();
    assert_eq!(reasons, [Reason::Unsupported; 2], "the tell and the ask are returned");
}
