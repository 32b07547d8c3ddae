//! Orders that pay through a service at `PROBE_PAYMENTS`. A call is the line `TASK_ID ORDER`, and its response is `TASK_ID true|false`.

use odeon::{Error, Task, TaskFailed, prelude::*};
use std::{collections::HashMap, sync::Arc};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, BufWriter},
    net::TcpStream,
    sync::{Mutex, mpsc, oneshot},
};

/// The version `without-task` has the same state, but no task.
pub fn worker(version: &str) -> odeon::Worker {
    if version == "without-task" { odeon::worker![WithoutTask] } else { odeon::worker![Order, crate::saved::Careful] }
}

/// Begins the payment with this number, unless the order has had it.
#[message]
struct Pay {
    #[serde(default)]
    number: u64,
}

/// Begins a payment, and then fails, so that it is undone.
#[message]
struct PayAndFail;

/// Asks for the outcomes of the payments.
#[message(reply = Vec<String>)]
struct Outcomes;

#[message(internal)]
struct Charge;

#[message(internal)]
struct Charged(String);

#[data]
#[derive(Default)]
struct Order {
    last: Option<u64>,
    /// The last few task ids or errors.
    outcomes: Vec<String>,
}

#[actor("probe.order", durable, transactional, idle = "10s")]
impl Order {
    fn pay(&mut self, Pay { number }: Pay, ctx: &mut Context<Self>) {
        if self.last.replace(number) != Some(number) {
            ctx.run_task(number.to_string(), Charge);
        }
    }

    fn pay_and_fail(&mut self, _: PayAndFail, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        ctx.run_task("undone", Charge);
        Err("the order is invalid")
    }

    #[task(concurrency = 10_000)]
    async fn charge(_: Charge, task: Task) -> odeon::Result<Charged> {
        let (respond, response) = oneshot::channel();
        let client = task.shared(connect()).await?;
        client.send((task.clone(), respond)).await.map_err(Error::other)?;
        match response.await.map_err(Error::other)? {
            true => Ok(Charged(task.id().to_owned())),
            false => Err(Error::other("the payment service is unavailable")),
        }
    }

    fn charged(&mut self, Charged(id): Charged) {
        self.outcomes.insert(0, id);
        self.outcomes.truncate(2);
    }

    fn failed(&mut self, failed: TaskFailed) {
        self.outcomes.insert(0, failed.error);
    }

    fn outcomes(&self, _: Outcomes) -> Vec<String> {
        self.outcomes.clone()
    }
}

/// Opens the one connection of this process, and returns the queue of its calls.
async fn connect() -> odeon::Result<mpsc::Sender<(Task, oneshot::Sender<bool>)>> {
    let socket = TcpStream::connect(std::env::var("PROBE_PAYMENTS").map_err(Error::permanent)?).await?;
    socket.set_nodelay(true)?;
    let (reader, writer) = socket.into_split();
    let (client, mut calls) = mpsc::channel::<(Task, oneshot::Sender<bool>)>(1024);
    let open = Arc::new(Mutex::new(HashMap::new()));
    let sent = open.clone();
    tokio::spawn(async move {
        let mut writer = BufWriter::new(writer);
        while let Some((task, respond)) = calls.recv().await {
            sent.lock().await.insert(task.id().to_owned(), respond);
            writer.write_all(format!("{} {}\n", task.id(), task.actor()).as_bytes()).await?;
            if calls.is_empty() {
                writer.flush().await?;
            }
        }
        std::io::Result::Ok(())
    });
    tokio::spawn(async move {
        let mut lines = BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let (id, has_succeeded) = line.split_once(' ').unwrap_or_default();
            open.lock().await.remove(id).map(|respond| respond.send(has_succeeded == "true"));
        }
    });
    Ok(client)
}

#[data]
#[derive(Default)]
struct WithoutTask {
    last: Option<u64>,
    outcomes: Vec<String>,
}

#[actor("probe.order", durable)]
impl WithoutTask {}
