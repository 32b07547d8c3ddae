//! The replicas that have answered one request.

/// A replica is identified by its position among the client's replicas, of which there are at most ten during a move.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Answers {
    given: u16,
    complete: u16,
}

impl Answers {
    pub(super) const fn add(&mut self, position: usize, is_complete: bool) {
        self.given |= 1 << position;
        self.complete = self.complete & !(1 << position) | (is_complete as u16) << position;
    }

    /// Returns whether the replica was complete, if it has answered.
    pub(super) const fn of(self, position: usize) -> Option<bool> {
        if self.given >> position & 1 == 1 { Some(self.complete >> position & 1 == 1) } else { None }
    }

    pub(super) const fn count(self) -> usize {
        self.given.count_ones() as usize
    }

    pub(super) const fn incomplete(self) -> usize {
        (self.given & !self.complete).count_ones() as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_answer_of_each_replica_counts() {
        let mut answers = Answers::default();
        [(0, false), (9, true), (0, true), (9, false)].into_iter().for_each(|(at, complete)| answers.add(at, complete));
        assert_eq!([0, 1, 9].map(|position| answers.of(position)), [Some(true), None, Some(false)]);
        assert_eq!((answers.count(), answers.incomplete()), (2, 1));
    }
}
