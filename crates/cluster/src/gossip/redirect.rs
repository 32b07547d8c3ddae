//! Lets gossip work without a connection to every host, so that a large cluster can open its connections slowly.

use super::{Gossip, Id, SWIM_BYTES_MAX};
use foca::{Codec, Header, Incarnation, Message, PostcardCodec};
use odeon_protocol::{NodeId, Time};

fn encode(header: &Header<Id>, updates: &[u8]) -> Vec<u8> {
    let mut datagram = Vec::new();
    // Only encoding an identity could fail here, and an identity always fits.
    let _ = PostcardCodec.encode_header(header, &mut datagram);
    [&datagram, updates].concat()
}

impl Gossip {
    /// Takes back a datagram for a host that seems alive but is not connected. If it carries news, returns a datagram for `other` instead.
    ///
    /// A probe is skipped without suspecting its target, which the connected hosts still probe.
    pub fn redirect(&mut self, mut datagram: &[u8], other: Option<NodeId>, now: Time) -> Option<Vec<u8>> {
        let header: Header<Id> = PostcardCodec.decode_header(&mut datagram).ok()?;
        if let Message::Ping(number) = header.message {
            // The lowest incarnation number refutes no suspicion.
            let src_incarnation = Incarnation::default();
            let message = Message::Ack(number);
            let ack = Header { src: header.dst, src_incarnation, dst: header.src, message };
            let _ = self.foca.handle_data(&encode(&ack, &[]), &mut self.out);
            self.keep_timers(now);
        }
        // The updates follow their count.
        let has_news = datagram.len() > 2 && !matches!(header.message, Message::Feed);
        let other = self.foca.iter_members().find(|member| has_news && Some(member.id().node) == other)?;
        let redirected = encode(&Header { dst: *other.id(), message: Message::Gossip, ..header }, datagram);
        Some(redirected).filter(|datagram| datagram.len() <= SWIM_BYTES_MAX)
    }
}
