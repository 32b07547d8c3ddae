//! A table of numbered rows of 100 bytes. Version `v2` adds a field to the rows, and `narrow` cannot hold their larger numbers.

use crate::Careful;
use odeon::{Table, prelude::*};

/// Appends rows, and replies with the number of all rows.
#[message(reply = u64)]
struct Append(u64);
/// Replaces a row with one of the same number.
#[message]
struct Rewrite(u64);
/// Replies with the number in a row.
#[message(reply = Option<u64>)]
struct ReadRow(u64);
/// Compares every row with the other fields of the state, and replies with the number of rows.
#[message(reply = u64)]
struct Audit;

macro_rules! version {
    ($module:ident, $number:ty $(, $added:ident)?) => {
        mod $module {
            use super::*;

            #[data]
            struct Entry {
                number: $number,
                text: String,
                $($added: bool,)?
            }

            #[data]
            #[derive(Default)]
            pub(super) struct Journal {
                next: u64,
                writes: u64,
                entries: Table<u64, Entry>,
            }

            #[actor("probe.journal", durable, idle = "10s")]
            impl Journal {
                fn append(&mut self, Append(count): Append) -> u64 {
                    (self.next..self.next + count).for_each(|key| self.rewrite(Rewrite(key)));
                    self.next += count;
                    self.next
                }

                fn rewrite(&mut self, Rewrite(key): Rewrite) {
                    self.writes += 1;
                    let text = format!("{:095}", self.writes);
                    self.entries.insert(key, Entry { number: key as $number, text, $($added: true)? });
                }

                async fn read_row(&self, ReadRow(key): ReadRow) -> odeon::Result<Option<u64>> {
                    Ok(self.entries.get(&key).await?.map(|entry| entry.number.into()))
                }

                async fn audit(&self, _: Audit) -> odeon::Result<u64> {
                    let mut rows = self.entries.range(..);
                    let mut count = 0;
                    let mut last_write = 0;
                    while let Some((key, entry)) = rows.next().await? {
                        assert_eq!((key, entry.number.into()), (count, count));
                        count += 1;
                        last_write = last_write.max(entry.text.parse().map_err(Error::other)?);
                    }
                    assert_eq!((count, self.entries.count(..).await?, last_write), (self.next, self.next, self.writes));
                    Ok(count)
                }
            }
        }
    };
}

version!(v1, u32);
version!(v2, u32, is_new);
version!(narrow, u8);

/// Its upgrade has no place for the rows.
#[data]
#[derive(Default)]
struct WithOtherKeys {
    entries: Table<String, u64>,
}

impl From<v1::Journal> for WithOtherKeys {
    fn from(_: v1::Journal) -> Self {
        Self::default()
    }
}

#[actor("probe.journal", durable, upgrade_from = v1::Journal)]
impl WithOtherKeys {}

/// Returns the worker of a version. It also has the durable counter, for comparisons.
pub fn worker(version: &str) -> odeon::Worker {
    match version {
        "v2" => odeon::worker![v2::Journal, Careful],
        "narrow" => odeon::worker![narrow::Journal, Careful],
        "other-keys" => odeon::worker![WithOtherKeys, Careful],
        _ => odeon::worker![v1::Journal, Careful],
    }
}
