//! A chat room. It saves its recent lines, and it knows who is present by watching each member's connection.

use odeon::{Address, Reachable, Terminated, Topic, Unreachable, prelude::*};
use std::collections::{BTreeSet, VecDeque};

const HISTORY_LINES: usize = 50;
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
    history: VecDeque<Line>,
    /// Not saved, because every connection joins the room's next instance again.
    #[data(skip)]
    members: HashMap<Address, Member>,
    #[data(skip)]
    will_announce: bool,
}

#[actor("chat.room", durable, idle = "10m")]
impl Room {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.announce_soon(ctx);
    }

    fn join(&mut self, Join { name, inbox }: Join, ctx: &mut Context<Self>) -> Result<VecDeque<Line>, &'static str> {
        if self.members.len() >= MEMBERS_MAX {
            return Err("the room is full");
        }
        ctx.watch(&inbox);
        self.members.insert(inbox.address(), Member { name, inbox, is_reachable: true });
        self.announce_soon(ctx);
        Ok(self.history.clone())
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
        self.history.push_back(line.clone());
        self.history.drain(..self.history.len().saturating_sub(HISTORY_LINES));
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
