//! Caches the results of claims, so that a retried claim is not granted twice.
//!
//! A proposal is retried if its reply is lost, although the first attempt may be in the log. Rejections are cached too. A claimant that
//! received `Held` no longer waits for the name, so a late retry must not make it the holder without its knowledge.

use super::{Answer, Claim, Denied, Directory, RequestId};
use odeon_protocol::limits::REQUESTS_KEPT;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The latest replies. The oldest one is evicted first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AnsweredRequests {
    kept: BTreeMap<RequestId, KeptAnswer>,
    order: VecDeque<RequestId>,
}

/// A cached reply. It omits the name's record, which is in the name directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum KeptAnswer {
    Granted(u64),
    Changed,
    Held,
    TypeMismatch,
    Denied(Denied),
    GrantedFirst(u64),
}

impl AnsweredRequests {
    pub(super) fn remember(&mut self, request: RequestId, answer: &Answer) {
        let kept = match answer {
            // A retry would be refused in the same way regardless of the state, so these strings need not be cached.
            Answer::Denied(Denied::BadName(_) | Denied::TooBig { .. }) => return,
            Answer::Granted { epoch, is_first: false } => KeptAnswer::Granted(*epoch),
            Answer::Granted { epoch, is_first: true } => KeptAnswer::GrantedFirst(*epoch),
            Answer::Held(_) => KeptAnswer::Held,
            Answer::TypeMismatch { .. } => KeptAnswer::TypeMismatch,
            Answer::Denied(denied) => KeptAnswer::Denied(denied.clone()),
            _ => KeptAnswer::Changed,
        };
        if self.kept.contains_key(&request) {
            return;
        }
        self.kept.insert(request, kept);
        self.order.push_back(request);
        if self.order.len() > REQUESTS_KEPT
            && let Some(oldest) = self.order.pop_front()
        {
            self.kept.remove(&oldest);
        }
    }
}

impl Directory {
    /// Returns the reply to a claim that was already decided, adjusted to the name's current record.
    pub(super) fn answered_before(&self, claim: &Claim) -> Option<Answer> {
        let kept = self.state.private.requests.kept.get(&claim.request)?;
        let record = self.name(&claim.name);
        Some(match (kept, record) {
            (KeptAnswer::Granted(epoch) | KeptAnswer::GrantedFirst(epoch), Some(record))
                if record.epoch == *epoch && record.holder == Some(claim.holder) =>
            {
                Answer::Granted { epoch: *epoch, is_first: matches!(kept, KeptAnswer::GrantedFirst(_)) }
            }
            (KeptAnswer::Held, Some(record)) if record.holder.is_some() => Answer::Held(Box::new(record.clone())),
            (KeptAnswer::TypeMismatch, Some(record)) if record.declaration.type_name != claim.declaration.type_name => {
                super::names::type_mismatch(record, claim)
            }
            (KeptAnswer::Granted(_) | KeptAnswer::GrantedFirst(_) | KeptAnswer::Changed, record) => {
                Answer::Changed { record: record.cloned().map(Box::new) }
            }
            (KeptAnswer::Held | KeptAnswer::TypeMismatch, _) => Answer::Denied(Denied::TooLate),
            (KeptAnswer::Denied(denied), _) => Answer::Denied(denied.clone()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId};

    #[test]
    fn the_table_is_bounded_and_forgets_the_oldest() {
        let mut requests = AnsweredRequests::default();
        let id = |number| RequestId { node: NodeId(1), boot: Boot(1), number };
        for number in 0..REQUESTS_KEPT as u64 + 10 {
            requests.remember(id(number), &Answer::Granted { epoch: number, is_first: false });
        }
        assert_eq!(requests.kept.len(), REQUESTS_KEPT);
        assert_eq!(requests.order.len(), REQUESTS_KEPT);
        assert!(!requests.kept.contains_key(&id(9)));
        assert!(requests.kept.contains_key(&id(10)));
    }
}
