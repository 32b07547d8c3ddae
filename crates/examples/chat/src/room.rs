//! A chat room. It saves all its lines, and it knows who is present by watching each member's connection.

use odeon::{Address, Reachable, Table, Terminated, Topic, Unreachable, prelude::*};
use std::collections::{BTreeSet, VecDeque};

const HISTORY_LINES: u64 = 50;
const LINE_BYTES_MAX: usize = 2000;
const MEMBERS_MAX: usize = 2000;

#[data]
#[derive(Clone)]
pub(crate) struct Line {
    pub(crate) from: String,
    pub(crate) text: String,
}

/// What a browser receives.
#[message]
pub(crate) enum Event {
    History(VecDeque<Line>),
    Said(Line),
    Whispered(Line),
    Present(BTreeSet<String>),
    Failed(String),
}

/// Adds a connection to the room, and replies with the recent lines.
#[message(reply = VecDeque<Line>, idempotent)]
pub(crate) struct Join {
    pub(crate) name: String,
    pub(crate) inbox: Recipient<Event>,
}

/// Asks for the lines just before the one with this number.
#[message(reply = VecDeque<Line>, idempotent)]
pub(crate) struct Earlier {
    before: u64,
}

/// Says a line to the room, or to one member if it begins with `@name`.
#[message]
pub(crate) struct Say(pub(crate) Line);

#[message]
pub(crate) struct AnnouncePresence;

pub(crate) fn events(system: &System, room: &str) -> Topic<Event> {
    system.topic(format!("room/{room}"))
}

struct Member {
    name: String,
    inbox: Recipient<Event>,
    is_reachable: bool,
}

#[data]
#[derive(Default)]
pub(crate) struct Room {
    next: u64,
    lines: Table<u64, Line>,
    /// Not saved, because every connection joins the room's next instance again.
    #[data(skip)]
    members: HashMap<Address, Member>,
    #[data(skip)]
    will_announce: bool,
}

/// The state of the first version, which kept only the recent lines.
#[data]
struct RecentLines {
    history: VecDeque<Line>,
}

impl From<RecentLines> for Room {
    fn from(old: RecentLines) -> Self {
        Self { next: old.history.len() as u64, lines: (0..).zip(old.history).collect(), ..Self::default() }
    }
}

#[actor("chat.room", durable, transactional, idle = "10m", upgrade_from = RecentLines)]
impl Room {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.announce_soon(ctx);
    }

    async fn join(&mut self, Join { name, inbox }: Join, ctx: &mut Context<Self>) -> odeon::Result<VecDeque<Line>> {
        if self.members.len() >= MEMBERS_MAX {
            return Err(Error::other("the room is full"));
        }
        ctx.watch(&inbox);
        self.members.insert(inbox.address(), Member { name, inbox, is_reachable: true });
        self.announce_soon(ctx);
        self.earlier(Earlier { before: self.next }).await
    }

    async fn earlier(&self, Earlier { before }: Earlier) -> odeon::Result<VecDeque<Line>> {
        let lines = self.lines.range(before.saturating_sub(HISTORY_LINES)..before).await?;
        Ok(lines.into_iter().map(|(_, line)| line).collect())
    }

    fn say(&mut self, Say(line): Say, ctx: &mut Context<Self>) -> odeon::Result {
        if line.from.len() + line.text.len() > LINE_BYTES_MAX {
            return Err(Error::other(format!("a line has at most {LINE_BYTES_MAX} bytes")));
        }
        if let Some(to) = line.text.strip_prefix('@').and_then(|rest| rest.split(' ').next()) {
            if !self.members.values().any(|member| member.name == to) {
                return Err(Error::other(format!("{to} is not in this room")));
            }
            let mut pair = self.members.values().filter(|member| member.name == to || member.name == line.from);
            return Ok(pair.try_for_each(|member| member.inbox.try_tell(Event::Whispered(line.clone())))?);
        }
        self.lines.try_insert(self.next, line.clone())?;
        self.next += 1;
        publish(ctx, Event::Said(line))
    }

    fn left(&mut self, left: Terminated, ctx: &mut Context<Self>) {
        self.members.remove(&left.actor);
        self.announce_soon(ctx);
    }

    fn unreachable(&mut self, connection: Unreachable, ctx: &mut Context<Self>) {
        self.members.entry(connection.actor).and_modify(|member| member.is_reachable = false);
        self.announce_soon(ctx);
    }

    fn reachable(&mut self, connection: Reachable, ctx: &mut Context<Self>) {
        self.members.entry(connection.actor).and_modify(|member| member.is_reachable = true);
        self.announce_soon(ctx);
    }

    fn announce(&mut self, _: AnnouncePresence, ctx: &mut Context<Self>) -> odeon::Result {
        self.will_announce = false;
        let present = self.members.values().filter(|member| member.is_reachable);
        publish(ctx, Event::Present(present.map(|member| member.name.clone()).collect()))
    }
}

impl Room {
    /// Collects the changes of a moment, because all members join at once after a deployment.
    fn announce_soon(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.will_announce, true) {
            ctx.after(Duration::from_millis(200), AnnouncePresence);
        }
    }
}

fn publish(ctx: &Context<Room>, event: Event) -> odeon::Result {
    events(&ctx.system(), ctx.key().unwrap_or_default()).publish(event)
}
