//! The serving side of a control connection.

use super::{
    ANSWER, Publisher, REQUEST, RequestPermits, SUBSCRIBE, ServePeer, Subscriber, URGENT, URGENT_PRIORITY, Urgency,
};
use crate::quic::{
    connection::{CloseCode, Peer},
    message,
    settings::{QUIET_STREAMS, STREAMS},
};
use odeon_protocol::{erase::boxed, limits::CONTROL_BYTES_MAX};
use std::{io, sync::Arc};

/// Accepts streams until the connection closes, and serves each one in its own task. QUIC's stream limit bounds the number of tasks that
/// wait for a permit. The requests of a peer that obeys QC-1 never wait.
pub(super) async fn answer_all(connection: quinn::Connection, peer: Peer, serve: Arc<dyn ServePeer>) {
    let room = Arc::<RequestPermits>::default();
    let peer = Arc::new(peer);
    let mut accepted = 0;
    while let Ok((send, receive)) = connection.accept_bi().await {
        accepted += 1;
        // A quiet connection gets the full limit long before the peer's requests could use up the initial one.
        if accepted == QUIET_STREAMS.into_inner() / 2 {
            connection.set_max_concurrent_bi_streams(STREAMS);
        }
        let connection = connection.clone();
        let peer = peer.clone();
        let serve = serve.clone();
        let room = room.clone();
        tokio::spawn(boxed(async move {
            let outcome = answer(&peer, &*serve, send, receive, &room).await;
            if let Err(why) = outcome {
                if matches!(why.kind(), io::ErrorKind::InvalidData) {
                    connection.close(CloseCode::Garbage.into(), why.to_string().as_bytes());
                }
                tracing::debug!(node = %peer.node, %why, "request aborted");
            }
        }));
    }
}

async fn answer(
    peer: &Peer,
    serve: &dyn ServePeer,
    mut send: quinn::SendStream,
    mut receive: quinn::RecvStream,
    room: &RequestPermits,
) -> io::Result<()> {
    let garbage = |text: String| Err(io::Error::new(io::ErrorKind::InvalidData, text));
    let Some((kind, bytes)) = message::begin(&mut receive, CONTROL_BYTES_MAX).await? else {
        return garbage("received an empty control stream".into());
    };
    let urgency = if kind == REQUEST { Urgency::Ordinary } else { Urgency::Urgent };
    let permit = room.of(urgency).acquire_owned().await.map_err(io::Error::other)?;
    match kind {
        REQUEST | URGENT => {
            let body = message::rest(&mut receive, bytes).await?;
            let answer = serve.request(peer, body).await;
            if answer.len() > CONTROL_BYTES_MAX {
                let _ = send.reset(CloseCode::Garbage.into());
                return Err(io::Error::other(format!("a reply of {} bytes exceeds the size limit", answer.len())));
            }
            if kind == URGENT {
                let _ = send.set_priority(URGENT_PRIORITY);
            }
            message::write(&mut send, ANSWER, answer).await?;
            drop(permit);
            send.finish().map_err(io::Error::other)
        }
        SUBSCRIBE => {
            let body = message::rest(&mut receive, bytes).await?;
            drop(permit);
            let gone = send.stopped();
            let serving = serve.subscribe(peer, body, Publisher { subscriber: Subscriber::Quic(send) });
            // Dropping the publisher finishes the stream, so the subscriber sees its end.
            tokio::select! {
                () = serving => {}
                _ = gone => {}
            }
            Ok(())
        }
        kind => garbage(format!("received a control stream of unknown kind {kind}")),
    }
}

pub(super) async fn receive_datagrams(connection: quinn::Connection, peer: Peer, serve: Arc<dyn ServePeer>) {
    while let Ok(body) = connection.read_datagram().await {
        // A quiet connection sends empty ones to get an acknowledgement.
        if !body.is_empty() {
            serve.datagram(&peer, body);
        }
    }
}
