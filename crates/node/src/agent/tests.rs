//! Tests that act as an agent's processes, in order to force timings that real processes rarely hit.

use super::*;
use crate::{
    config::{Bind, WorkerCommand},
    workers::{self, ProcessGreeting},
};
use odeon_protocol::{
    Direct, ExitCause, PROTOCOL_VERSION, Serial,
    access::Access,
    control::{FromAgent, Hello, Policy, Role, Spec, ToAgent, TypeInfo, WireCodec, decode, encode},
    directory::{Answer, Claim, Command, Declaration, Role as TokenRole},
    frame::{Extension, Frame, Header, Kind},
    limits::{CLIENTS_MAX, CREATIONS_WAITING_MAX, REMOTE_CLIENTS_MAX},
};
use std::{net::UdpSocket, time::Duration};
use tempfile::TempDir;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

/// The timeout for every wait in these tests.
const SOON: Duration = Duration::from_secs(20);

/// Returns the configuration of an agent that forms its own cluster.
fn settings() -> (AgentConfig, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut config = AgentConfig::new("h1", dir.path());
    config.listen = Bind::asked(([127, 0, 0, 1], 0).into());
    config.http = None;
    config.bootstrap = true;
    (config, dir)
}

async fn say(socket: &mut Socket, message: &ToAgent) {
    const NONE: &[Extension<'_>] = &[];
    let frame = Frame::new(Header::new(Kind::Control), NONE, &encode(message));
    socket.send_first(frame.bytes(), &[]).await.unwrap();
}

async fn say_hello(socket: &mut Socket, role: Role) {
    let types = match role {
        Role::Worker => vec![TypeInfo { name: "test.actor".into(), ..TypeInfo::default() }],
        _ => Vec::new(),
    };
    let hello = Hello {
        protocol: PROTOCOL_VERSION,
        version: "test".into(),
        role,
        name: "test".into(),
        pid: 1,
        types,
        listeners: Vec::new(),
        capabilities: Vec::new(),
    };
    say(socket, &ToAgent::Hello(hello)).await;
}

/// Plays a worker without durable types through the review of its build.
async fn describe(worker: &mut Socket) {
    say(worker, &ToAgent::Movable { durable: Vec::new(), stateless: Vec::new() }).await;
    hear(worker, |said| matches!(said, FromAgent::Describe { request: 0 })).await;
    say(worker, &ToAgent::Described { request: 0, description: Default::default() }).await;
}

/// Reads until a message from the agent matches `wanted`.
async fn hear(socket: &mut Socket, wanted: fn(&FromAgent) -> bool) {
    let heard = async {
        loop {
            let (bytes, _) = socket.receive_first().await.unwrap();
            let frame = Frame::read(bytes.freeze()).unwrap();
            if decode::<FromAgent>(&frame.body()).is_ok_and(|said| wanted(&said)) {
                return;
            }
        }
    };
    timeout(SOON, heard).await.expect("the agent to say it");
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_finishes_after_the_agent_does_not_keep_its_port() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    let port = agent.convention().listens_on();
    let controller = agent.handle.controller.clone();
    let router = agent.handle.kit.router.clone();
    agent.stop().await;
    // This imitates the completion of a process's request, which holds the router in order to reply.
    controller.run(move |_| drop(router));
    drop((agent, controller));
    let free = async {
        while UdpSocket::bind(port).is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(SOON, free).await.expect("the port to be free");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_is_rejected_while_it_starts_exits() {
    use odeon_convention::BootEnd;
    for (reason, expected) in [
        (BootEnd::Superseded, AgentEnd::Superseded),
        (BootEnd::NotMember, AgentEnd::NotMember),
        (BootEnd::OldCopy, AgentEnd::OldCopy),
        (BootEnd::Forked, AgentEnd::Forked),
        (BootEnd::Failed, AgentEnd::Failed),
    ] {
        let (config, _dir) = settings();
        let thread = RouterThread::start().unwrap();
        let (convention, http) = join(&thread, &config).await.unwrap();
        convention.end_incarnation(reason);
        let spawner = Spawner::start(config.data.clone(), convention.me()).unwrap();
        let machine = AgentMachine {
            spawner,
            cores: 1,
            interpreters: crate::builds::Interpreters::default(),
            has_files: true,
            http,
        };
        let agent = Agent::assemble(config, thread, convention, machine).await.unwrap();
        assert_eq!(timeout(SOON, agent.wait()).await, Ok(Err(expected)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_disconnects_before_its_welcome_is_removed() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    let kit = &agent.handle.kit;
    for _ in 0..CLIENTS_MAX {
        let (ours, mut theirs) = Socket::memory();
        say_hello(&mut theirs, Role::Client).await;
        drop(theirs);
        workers::greet(kit, kit.next_id(), ProcessGreeting::Embedded, ours)
            .await
            .expect_err("nobody takes the welcome");
    }
    let (ours, mut theirs) = Socket::memory();
    say_hello(&mut theirs, Role::Client).await;
    workers::greet(kit, kit.next_id(), ProcessGreeting::Embedded, ours).await.expect("there is room");
    agent.stop().await;
}

/// Returns the socket of a new process, or the reason why the agent has refused it.
async fn connect_as(agent: &Agent, greeting: ProcessGreeting, role: Role) -> Result<Socket, String> {
    let kit = &agent.handle.kit;
    let (ours, mut theirs) = Socket::memory();
    say_hello(&mut theirs, role).await;
    workers::greet(kit, kit.next_id(), greeting, ours).await.map(|()| theirs).map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_disconnects_makes_room_for_another() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    agent.convention().ready().await;
    agent.convention().create_token(TokenRole::Client, Duration::from_secs(600), None).await.unwrap();
    let token = agent.convention().tokens().iter().find(|token| token.role == TokenRole::Client).unwrap().id;
    let remote = odeon_convention::RemoteClient { token, access: Access::Client, from: ([127, 0, 0, 1], 0).into() };
    let mut clients = Vec::new();
    for (greeting, limit) in
        [(ProcessGreeting::Remote(remote), REMOTE_CLIENTS_MAX), (ProcessGreeting::Client, CLIENTS_MAX)]
    {
        let why = loop {
            match connect_as(&agent, greeting, Role::Client).await {
                Ok(client) => clients.push(client),
                Err(why) => break why,
            }
            assert!(clients.len() <= limit);
        };
        assert!(why.contains(&format!("limit of {limit} ")), "{why}");
        clients.pop();
        let admitted = async {
            loop {
                match connect_as(&agent, greeting, Role::Client).await {
                    Ok(client) => break client,
                    Err(_) => sleep(Duration::from_millis(5)).await,
                }
            }
        };
        clients.push(timeout(SOON, admitted).await.expect("room for another client"));
    }
    drop(clients);
    agent.stop().await;
}

fn creation(request: u64, type_name: &str, remaining_ms: u32) -> ToAgent {
    let spec = Spec {
        type_name: type_name.into(),
        args: Vec::new(),
        codec: WireCodec::Json,
        global_name: None,
        on: None,
        near: None,
        policy: None,
        parent: Direct::NONE,
        remaining_ms,
    };
    ToAgent::Create { request, spec }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_can_wait_again_after_a_full_list_of_creations_has_found_a_host() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    agent.convention().ready().await;
    let mut client = connect_as(&agent, ProcessGreeting::Client, Role::Client).await.unwrap();
    for request in (10..).take(CREATIONS_WAITING_MAX + 1) {
        say(&mut client, &creation(request, "test.actor", 600_000)).await;
    }
    hear(&mut client, |said| matches!(said, FromAgent::Created { result: Err(_), .. })).await;
    let mut worker = connect_as(&agent, ProcessGreeting::Embedded, Role::Worker).await.unwrap();
    describe(&mut worker).await;
    hear(&mut worker, |said| matches!(said, FromAgent::Start(_))).await;
    // Only the first of these has time to wait, so the second is refused before it.
    say(&mut client, &creation(1, "test.missing", 600_000)).await;
    say(&mut client, &creation(2, "test.missing", 1)).await;
    hear(&mut client, |said| {
        assert!(!matches!(said, FromAgent::Created { request: 1, .. }), "the list is still full");
        matches!(said, FromAgent::Created { request: 2, .. })
    })
    .await;
    drop((client, worker));
    agent.stop.cancel();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_agent_serves_clients_until_its_attached_workers_have_stopped() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    agent.convention().ready().await;
    let mut attached = connect_as(&agent, ProcessGreeting::Client, Role::Worker).await.unwrap();
    let mut embedded = connect_as(&agent, ProcessGreeting::Embedded, Role::Worker).await.unwrap();
    agent.stop.cancel();
    hear(&mut attached, |said| matches!(said, FromAgent::Stop)).await;
    connect_as(&agent, ProcessGreeting::Client, Role::Client).await.unwrap();
    assert_eq!(connect_as(&agent, ProcessGreeting::Client, Role::Worker).await.unwrap_err(), "the agent is stopping");
    drop(attached);
    hear(&mut embedded, |said| matches!(said, FromAgent::Stop)).await;
    drop(embedded);
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn senders_are_notified_of_the_exit_of_a_client_that_has_received_messages() {
    let (config, _dir) = settings();
    let agent = Agent::start(config).await.unwrap();
    let mut sender = connect_as(&agent, ProcessGreeting::Client, Role::Client).await.unwrap();
    let mut receiver = connect_as(&agent, ProcessGreeting::Client, Role::Client).await.unwrap();
    let counts = odeon_protocol::Counts { taken: 1, handled: 1, ..Default::default() };
    say(&mut receiver, &ToAgent::Counts(Box::new(counts))).await;
    say(&mut receiver, &ToAgent::Lease { request: 1 }).await;
    hear(&mut receiver, |said| matches!(said, FromAgent::Leased { .. })).await;
    drop(receiver);
    hear(&mut sender, |said| matches!(said, FromAgent::Lost { .. })).await;
    agent.stop().await;
}

/// An agent with one worker that runs `test.actor`. The test acts as that worker.
struct Played {
    agent: Agent,
    worker: Socket,
    end: watch::Sender<Option<ExitCause>>,
    _dir: TempDir,
}

async fn with_worker() -> Played {
    let (mut config, dir) = settings();
    config.workers = vec![WorkerCommand { path: "worker".into(), args: Vec::new() }];
    let (started, mut processes) = mpsc::channel(16);
    let spawn = workers::SpawnSimulated(Arc::new(move |_: &WorkerCommand| {
        let (socket, theirs) = Socket::memory();
        let (end, ended) = watch::channel(None);
        // The test may be over.
        let _ = started.try_send((theirs, end));
        workers::SimulatedProcess { pid: 1, socket, kill: CancellationToken::new(), ended }
    }));
    let thread = RouterThread::start().unwrap();
    let (convention, http) = join(&thread, &config).await.unwrap();
    let machine = AgentMachine {
        spawner: Spawner::Simulated(spawn),
        cores: 1,
        interpreters: crate::builds::Interpreters::default(),
        has_files: false,
        http,
    };
    let agent = Agent::assemble(config, thread, convention, machine).await.unwrap();
    let (mut worker, end) = processes.recv().await.unwrap();
    say_hello(&mut worker, Role::Worker).await;
    hear(&mut worker, |said| matches!(said, FromAgent::Welcome(_))).await;
    describe(&mut worker).await;
    assert!(timeout(SOON, agent.ready()).await.expect("the agent to be ready"));
    Played { agent, worker, end, _dir: dir }
}

/// A client that connected before the shutdown can still request a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_is_to_restart_while_its_agent_stops_only_stops() {
    let Played { agent, mut worker, end, _dir } = with_worker().await;
    let mut client = agent.connect();
    say_hello(&mut client, Role::Client).await;
    hear(&mut client, |said| matches!(said, FromAgent::Welcome(_))).await;
    agent.stop.cancel();
    hear(&mut worker, |said| matches!(said, FromAgent::Stop)).await;
    say(&mut client, &ToAgent::Admin { request: 1, json: r#"{"command":"workers restart","id":"w1"}"#.into() }).await;
    hear(&mut worker, |said| matches!(said, FromAgent::Stop)).await;
    drop(worker);
    end.send_replace(Some(ExitCause::WorkerExited { code: 0 }));
    timeout(SOON, agent.wait()).await.expect("the agent to end").unwrap();
}

/// This happens if a claim is committed after its proposer has already received `NoQuorum`.
#[tokio::test(flavor = "multi_thread")]
async fn a_granted_name_starts_even_if_no_creator_is_waiting() {
    let Played { agent, mut worker, end: _end, _dir } = with_worker().await;
    let convention = agent.convention();
    let generation = convention.lease().borrow().generation;
    let declaration = Declaration {
        type_name: "test.actor".into(),
        args: Vec::new(),
        codec: WireCodec::Json,
        policy: Policy::default(),
        on: None,
        parent: Direct::NONE,
    };
    let claim = Claim {
        request: convention.next_request(),
        name: "late".into(),
        declaration: Arc::new(declaration),
        holder: Direct { node: convention.me(), boot: convention.boot(), serial: Serial::first_of(99) },
        generation,
        epoch_seen: 0,
    };
    let answer = convention.propose(Command::Claim(claim)).await;
    assert!(matches!(answer, Ok(Answer::Granted { .. })), "{answer:?}");
    hear(&mut worker, |said| matches!(said, FromAgent::Start(start) if start.global_name.as_deref() == Some("late")))
        .await;
    drop(worker);
    agent.stop.cancel();
}
