//! `probe.namer`: creates named counters as fast as their names are granted, and reports the rate.

use crate::Counter;
use odeon::prelude::*;
use std::time::Instant;
use tokio::task::JoinSet;

/// The default and the maximum number of concurrent creations.
const AT_ONCE: usize = 1000;
const AT_ONCE_MAX: usize = 16 << 10;

/// Creates a counter for each name from `probe.counter/FROM` up to, but excluding, `probe.counter/UNTIL`.
#[message(reply = Granted)]
#[derive(Clone, Debug)]
pub struct Name {
    /// The first one's number.
    pub from: u64,
    /// The number after the last one's.
    pub until: u64,
    /// The number of concurrent creations, or 0 for the default.
    #[serde(default)]
    pub at_once: usize,
    /// The host to place the counters on. By default, any host is used.
    #[serde(default)]
    pub on: Option<String>,
}

/// The answer to [`Name`], when all are granted or refused.
#[data]
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Granted {
    /// Names that are held now.
    pub granted: u64,
    /// Creations that failed.
    pub failed: u64,
    /// The error of the first failed creation.
    pub why: Option<String>,
    /// How long it took.
    pub seconds: f64,
}

/// The actor.
#[derive(Debug, Default)]
pub struct Namer;

#[actor("probe.namer")]
impl Namer {
    async fn name(&mut self, name: Name, ctx: &mut Context<Self>) -> Granted {
        let at_once = if name.at_once == 0 { AT_ONCE } else { name.at_once.min(AT_ONCE_MAX) };
        let mut granted = Granted::default();
        let mut creating = JoinSet::new();
        let began = Instant::now();
        for number in name.from..name.until {
            if creating.len() >= at_once {
                creating.join_next().await.into_iter().flatten().for_each(|outcome| granted.take(outcome));
            }
            let creation = ctx.system().create::<Counter>(()).global_name(format!("probe.counter/{number}"));
            let creation = match &name.on {
                Some(host) => creation.on(host),
                None => creation,
            };
            creating.spawn(creation.into_future());
        }
        while let Some(last) = creating.join_next().await {
            last.into_iter().for_each(|outcome| granted.take(outcome));
        }
        granted.seconds = began.elapsed().as_secs_f64();
        granted
    }
}

impl Granted {
    fn take(&mut self, outcome: odeon::Result<ActorRef<Counter>>) {
        match outcome {
            Ok(_) => self.granted += 1,
            Err(error) => {
                self.failed += 1;
                self.why.get_or_insert_with(|| error.to_string());
            }
        }
    }
}
