//! Checks watches and topics.
//!
//! - **LV-1.** Every watcher whose process lives gets exactly one `Terminated`.
//! - **LV-2.** An actor does not run after a watcher was told that it has exited, unless its host was declared dead.
//! - **LV-3.** A subscriber gets each publisher's messages in order, and a gap is reported before the message that follows it.
//! - **LV-4.** Without faults, every subscriber gets every message.

use crate::convention::observers::LiveEvent;
use odeon::Address;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
struct CheckedObserver {
    process: u32,
    target: Address,
    is_notified: bool,
    is_subscribed: bool,
    missed: u64,
    /// For each publisher, its last number and the value of `missed` at that time.
    received: BTreeMap<u64, (u64, u64)>,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct LiveCheck {
    pub(in crate::convention) mortals: Vec<Address>,
    pub(in crate::convention) terminated: u64,
    observers: BTreeMap<u64, CheckedObserver>,
    reported_gone: BTreeSet<String>,
    /// The last number of each publisher.
    published: BTreeMap<u64, u64>,
}

impl LiveCheck {
    fn observer(&mut self, number: u64) -> Result<&mut CheckedObserver, String> {
        self.observers.get_mut(&number).ok_or_else(|| format!("observer {number} is unknown"))
    }

    pub(in crate::convention) fn saw(&mut self, event: &LiveEvent, process: u32) -> Result<(), String> {
        match event.clone() {
            LiveEvent::Born(mortal) => self.mortals.push(mortal),
            LiveEvent::Dies(mortal) if self.reported_gone.contains(&mortal.to_string()) => {
                return Err(format!("{mortal} runs after a watcher was told that it has exited"));
            }
            LiveEvent::Dies(_) => {}
            LiveEvent::Watches { observer, target } => {
                let received = BTreeMap::new();
                let checked =
                    CheckedObserver { process, target, is_notified: false, is_subscribed: false, missed: 0, received };
                self.observers.insert(observer, checked);
            }
            LiveEvent::Terminated { observer, target, is_host_lost, is_failure } => {
                let checked = self.observer(observer)?;
                if std::mem::replace(&mut checked.is_notified, true) || target != checked.target || is_failure {
                    return Err(format!("observer {observer} got a second or wrong notification: {event:?}"));
                }
                self.reported_gone.extend((!is_host_lost).then(|| target.to_string()));
                self.terminated += 1;
            }
            LiveEvent::Subscribed { observer } => self.observer(observer)?.is_subscribed = true,
            LiveEvent::Published { publisher, number } => drop(self.published.insert(publisher, number)),
            LiveEvent::Missed { observer, count } => self.observer(observer)?.missed += count,
            LiveEvent::Received { observer, publisher, number } => {
                let checked = self.observer(observer)?;
                let Some((last, missed)) = checked.received.insert(publisher, (number, checked.missed)) else {
                    return Ok(());
                };
                let reported = checked.missed - missed;
                if number <= last || number - last - 1 > reported {
                    return Err(format!(
                        "observer {observer} got {number} of {publisher} after {last}, and was told of {reported} losses"
                    ));
                }
            }
        }
        Ok(())
    }

    fn living<'a>(&'a self, processes: &'a BTreeSet<u32>) -> impl Iterator<Item = (&'a u64, &'a CheckedObserver)> {
        self.observers.iter().filter(|(_, observer)| processes.contains(&observer.process))
    }

    /// Describes an observer in these processes that still waits for its `Terminated`.
    pub(in crate::convention) fn open_watch(&self, processes: &BTreeSet<u32>) -> Option<String> {
        let open = self.living(processes).find(|(_, observer)| !observer.is_notified);
        open.map(|(number, observer)| format!("observer {number} was never told of the exit of {}", observer.target))
    }

    /// Returns the last number of each publisher.
    pub(in crate::convention) fn published(&self) -> BTreeMap<u64, u64> {
        self.published.clone()
    }

    /// Checks that the subscribers in these processes have heard from every publisher there since `before` was taken.
    pub(in crate::convention) fn check_heard_since(
        &self,
        before: &BTreeMap<u64, u64>,
        processes: &BTreeSet<u32>,
    ) -> Result<(), String> {
        let subscribers = || self.living(processes).filter(|(number, _)| before.contains_key(number));
        for (observer, checked) in subscribers().filter(|(_, checked)| checked.is_subscribed) {
            let is_silent =
                |publisher: &&u64| checked.received.get(publisher).is_none_or(|(last, _)| *last <= before[publisher]);
            if let Some(publisher) = subscribers().map(|(number, _)| number).find(is_silent) {
                return Err(format!("observer {observer} gets nothing from {publisher} although all is well"));
            }
        }
        Ok(())
    }
}
