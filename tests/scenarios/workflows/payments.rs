//! A mock of the payment service that `probe::orders` calls.

use fastrand::Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
};

pub(crate) struct Payments {
    pub(crate) address: String,
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

#[derive(Default)]
pub(crate) struct State {
    /// The task ids of each order.
    pub(crate) ids: BTreeMap<String, BTreeSet<String>>,
    pub(crate) calls: u64,
    /// A response takes from half of this time to all of it.
    pub(crate) slowest_ms: u64,
    pub(crate) failing_percent: u64,
}

impl Payments {
    pub(crate) fn start(slowest_ms: u64, failing_percent: u64) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let state = Arc::new(Mutex::new(State { slowest_ms, failing_percent, ..State::default() }));
        let address = listener.local_addr().expect("an address").to_string();
        let shared = state.clone();
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(socket, shared.clone()));
            }
        });
        Self { address, state, _runtime: runtime }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the mock has not panicked")
    }
}

async fn serve(socket: TcpStream, state: Arc<Mutex<State>>) {
    let (reader, mut writer) = socket.into_split();
    let (respond, mut responses) = tokio::sync::mpsc::channel::<String>(1024);
    let mut reader = BufReader::new(reader);
    tokio::spawn(async move {
        let mut batch = Vec::new();
        while responses.recv_many(&mut batch, 1024).await > 0 {
            drop(writer.write_all(std::mem::take(&mut batch).concat().as_bytes()).await);
        }
    });
    let mut line = String::new();
    // A killed worker may leave half a line.
    while reader.read_line(&mut line).await.is_ok() && line.pop() == Some('\n') {
        let (id, order) = line.split_once(' ').expect("a call");
        let mut state = state.lock().expect("no panic");
        let respond = respond.clone();
        state.ids.entry(order.to_owned()).or_default().insert(id.to_owned());
        state.calls += 1;
        let mut random = Rng::with_seed(state.calls);
        let delay = Duration::from_millis(state.slowest_ms - random.u64(..=state.slowest_ms / 2));
        let response = format!("{id} {}\n", random.u64(..100) >= state.failing_percent);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            respond.send(response).await
        });
        line.clear();
    }
}
