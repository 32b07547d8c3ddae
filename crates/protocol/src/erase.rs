//! Keeps the compiler from instantiating large generic code once for each caller.
//!
//! `docs/decisions/0034-build-time.md` has the measurements.

use std::{future::Future, pin::Pin};

/// Boxes a future before it is spawned. Tokio's task code is then compiled once for each output type, and not for each future.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(future)
}

/// Builds a `BTreeMap` or a `BTreeSet` from an iterator.
pub trait CollectTree: Iterator + Sized {
    /// Has the same result as `collect`, but inserts the items one by one.
    ///
    /// `collect` sorts the items first, and compiles about 15 kB of sorting code for each type of iterator. Prefer `collect` only for
    /// collections that are large and built often.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_last_value_of_a_key_wins_as_in_collect() {
        let pairs = [(2, 'a'), (1, 'b'), (2, 'c')];
        assert_eq!(pairs.into_iter().collect_tree::<BTreeMap<_, _>>(), BTreeMap::from(pairs));
    }
}
