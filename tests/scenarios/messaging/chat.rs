//! The chat example with connections that come and go, while it is deployed and a host is killed.

use crate::{
    deploying::says,
    harness::{Agent, Convention, executable, free_address, wait_for, wait_within},
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    net::TcpStream,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use tungstenite::{Message, WebSocket};

const ROOMS: usize = 6;
/// The product's target for presence after a deployment or a failure.
const PRESENCE_WITHIN: Duration = Duration::from_secs(10);

/// What a visitor's page shows, and the line that the visitor is about to say.
#[derive(Debug, Default)]
struct Page {
    present: BTreeSet<String>,
    lines: Vec<String>,
    draft: Option<String>,
}

/// A browser that reconnects to its host, or to the next host if `roams` is set.
struct Visitor {
    name: String,
    room: usize,
    host: usize,
    roams: bool,
    page: Arc<Mutex<Page>>,
}

struct Chat {
    convention: Convention,
    addresses: Vec<String>,
    visitors: Vec<Visitor>,
    threads: Vec<JoinHandle<()>>,
    is_over: Arc<AtomicBool>,
    is_churning: Arc<AtomicBool>,
    guests: Arc<AtomicU64>,
}

fn connect(address: &str, room: usize, name: &str) -> Option<WebSocket<TcpStream>> {
    let stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    let (socket, _) = tungstenite::client(format!("ws://{address}/rooms/r{room}/{name}"), stream).ok()?;
    socket.get_ref().set_read_timeout(Some(Duration::from_millis(50))).ok()?;
    Some(socket)
}

/// Shows the events of one connection until it fails.
fn browse(mut socket: WebSocket<TcpStream>, page: &Mutex<Page>, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        let draft = page.lock().unwrap().draft.take();
        draft.into_iter().for_each(|text| drop(socket.send(Message::text(text))));
        let event: Value = match socket.read() {
            Ok(Message::Text(text)) => serde_json::from_str(&text).unwrap(),
            Err(tungstenite::Error::Io(error)) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Ok(_) => continue,
            Err(_) => return page.lock().unwrap().present.clear(),
        };
        let mut page = page.lock().unwrap();
        let text = |line: &Value| line["text"].as_str().unwrap().to_owned();
        match event.as_object().unwrap().iter().next().map(|(kind, content)| (&**kind, content)).unwrap() {
            ("Present", names) => page.present = serde_json::from_value(names.clone()).unwrap(),
            ("History", lines) => page.lines = lines.as_array().unwrap().iter().map(text).collect(),
            ("Said" | "Whispered", line) => page.lines.push(text(line)),
            _ => {}
        }
    }
}

impl Chat {
    fn start() -> Self {
        let addresses: Vec<_> = (0..3).map(|_| free_address("127.0.0.1")).collect();
        let listen = |host: usize| format!("chat={}", addresses[host]);
        let mut convention = Convention::one(&["--worker-listen", &listen(0)]);
        let token = convention.token("voter");
        (1..3).for_each(|host| _ = convention.spawn(&token, &["--worker-listen", &listen(host)]));
        convention.agents.iter_mut().for_each(Agent::ready);
        let (is_over, is_churning, guests) = Default::default();
        let mut chat =
            Self { convention, addresses, visitors: Vec::new(), threads: Vec::new(), is_over, is_churning, guests };
        chat.deploy(1);
        for (room, host, roams) in (0..ROOMS).flat_map(|room| (0..6).map(move |number| (room, number % 3, number < 3)))
        {
            chat.visit(Visitor { name: format!("v{}", chat.visitors.len()), room, host, roams, page: Arc::default() });
        }
        (0..3).for_each(|host| chat.churn(host));
        chat
    }

    #[expect(clippy::disallowed_methods, reason = "a browser pauses before it reconnects")]
    fn visit(&mut self, visitor: Visitor) {
        let addresses = self.addresses.clone();
        let page = visitor.page.clone();
        let is_over = self.is_over.clone();
        let name = visitor.name.clone();
        let room = visitor.room;
        let mut host = visitor.host;
        let roams = visitor.roams;
        self.threads.push(thread::spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                match connect(&addresses[host], room, &name) {
                    Some(socket) => browse(socket, &page, &is_over),
                    None => host = (host + usize::from(roams)) % 3,
                }
                thread::sleep(Duration::from_millis(100));
            }
        }));
        self.visitors.push(visitor);
    }

    /// Guests join and then drop their connections without a word.
    #[expect(clippy::disallowed_methods, reason = "a guest stays for a while")]
    fn churn(&mut self, host: usize) {
        let address = self.addresses[host].clone();
        let is_over = self.is_over.clone();
        let is_churning = self.is_churning.clone();
        let guests = self.guests.clone();
        self.threads.push(thread::spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                let number = guests.load(Ordering::Relaxed);
                let join = || connect(&address, number as usize % ROOMS, &format!("guest{host}-{number}"));
                let guest = is_churning.load(Ordering::Relaxed).then(join).flatten();
                guests.fetch_add(guest.is_some().into(), Ordering::Relaxed);
                thread::sleep(Duration::from_millis(5 + number % 60));
            }
        }));
    }

    fn deploy(&self, version: u32) {
        let program = executable("chat");
        let setting = format!("CHAT_VERSION={version}");
        let deployed =
            self.convention.agents[0].odeon(&["deploy", "chat", program.to_str().unwrap(), "--env", &setting]);
        says(&deployed, true, &format!("version {version} is running"));
    }

    /// Runs `disturb` under churn. Returns how long presence then took to be right, for the visitors that can still connect.
    fn disturb(&mut self, lost_host: Option<usize>, disturb: impl FnOnce(&mut Self)) -> Duration {
        self.is_churning.store(true, Ordering::Relaxed);
        let guests = self.guests.load(Ordering::Relaxed);
        wait_for("guests", || (self.guests.load(Ordering::Relaxed) > guests + 10).then_some(()));
        disturb(self);
        self.is_churning.store(false, Ordering::Relaxed);
        let began = Instant::now();
        let in_room = |room| {
            self.visitors.iter().filter(move |one| one.room == room && (one.roams || Some(one.host) != lost_host))
        };
        let is_right = |room| {
            let names: BTreeSet<_> = in_room(room).map(|visitor| visitor.name.clone()).collect();
            in_room(room).all(|visitor| visitor.page.lock().unwrap().present == names)
        };
        wait_within(PRESENCE_WITHIN, "presence to be right", || (0..ROOMS).all(is_right).then_some(()));
        let taken = began.elapsed();
        for room in 0..ROOMS {
            let line = format!("hello {guests}");
            in_room(room).next().unwrap().page.lock().unwrap().draft = Some(line.clone());
            let has_line = |visitor: &Visitor| visitor.page.lock().unwrap().lines.contains(&line);
            wait_for("a line to reach the room", || in_room(room).all(has_line).then_some(()));
        }
        taken
    }
}

impl Drop for Chat {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

#[test]
#[ignore = "it takes minutes, and `.ci/long live` runs it"]
fn chat_survives_ten_deployments_and_a_killed_host() {
    let mut chat = Chat::start();
    let after_deployments: Vec<_> = (2..12).map(|version| chat.disturb(None, |chat| chat.deploy(version))).collect();
    let rooms = chat.convention.agents[0].json(&["names"]);
    let host =
        (1..3).find(|host| rooms.as_array().unwrap().iter().any(|room| room["host"] == format!("h{}", host + 1)));
    let host = host.expect("a room is on the second or third host");
    let after_kill = chat.disturb(Some(host), |chat| chat.convention.agents[host].kill());
    let guests = chat.guests.load(Ordering::Relaxed);
    println!(
        "{guests} guests; presence was right {after_deployments:.1?} after the deployments and {after_kill:.1?} after the kill"
    );
}

#[test]
fn a_deployment_of_chat_keeps_its_history_and_restores_presence() {
    let mut chat = Chat::start();
    chat.disturb(None, |_| {});
    chat.disturb(None, |chat| chat.deploy(2));
    assert_eq!(chat.visitors[0].page.lock().unwrap().lines.len(), 2);
}
