//! Chat rooms with presence. Every host serves the page and its WebSockets, and each room is one actor on any host.

mod room;

use axum::{
    Router,
    extract::{
        Path, State, WebSocketUpgrade,
        ws::{self, WebSocket},
    },
    http::StatusCode,
    response::{Html, IntoResponse, Response},
    routing::get,
};
use odeon::prelude::*;
use room::{Event, Join, Line, Room, Say};
use tokio::time::{interval, timeout};

const NAME_BYTES_MAX: usize = 32;
/// It is larger than a line, so that the room can explain its limit.
const FRAME_BYTES_MAX: usize = 64 << 10;
/// It is longer than the failover of a lost host's rooms takes.
const WAIT: Duration = Duration::from_secs(15);
/// A connection that has not answered a ping within this time is closed, so that a vanished browser leaves the room.
const PING_INTERVAL: Duration = Duration::from_secs(20);

fn main() -> odeon::Result {
    let address = std::env::var("CHAT_LISTEN").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    odeon::worker![Room].listen("chat", address).serve(serve).run()
}

async fn serve(system: System) -> odeon::Result {
    let routes =
        Router::new().route("/", get(Html(include_str!("index.html")))).route("/rooms/{room}/{name}", get(connect));
    odeon::web::serve(&system, "chat", routes.with_state(system.clone())).await
}

async fn connect(
    State(system): State<System>,
    Path((room, name)): Path<(String, String)>,
    upgrade: WebSocketUpgrade,
) -> Response {
    let is_word =
        |word: &str| word.len() <= NAME_BYTES_MAX && word.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
    if !is_word(&room) || !is_word(&name) {
        let text = format!("a room or a name has at most {NAME_BYTES_MAX} bytes of letters, digits, `-` and `_`");
        return (StatusCode::UNPROCESSABLE_ENTITY, text).into_response();
    }
    upgrade.max_message_size(FRAME_BYTES_MAX).on_upgrade(move |mut socket| async move {
        let outcome = tokio::select! {
            outcome = session(&system, &room, name, &mut socket) => outcome,
            () = system.stopping() => Ok(()),
        };
        if let Err(error) = outcome {
            tracing::debug!(%error, "closing a connection");
            drop(send(&mut socket, &Event::Failed(error.to_string())).await);
        }
        drop(write(&mut socket, ws::Message::Close(None)).await);
    })
}

/// Runs one connection. When it returns, its inbox is dropped, which the room notices.
async fn session(system: &System, key: &str, name: String, socket: &mut WebSocket) -> odeon::Result {
    let room = system.named::<Room>(key);
    let mut events = room::events(system, key).subscribe().await?;
    let (me, mut inbox) = system.inbox::<Event>()?;
    let mut pings = interval(PING_INTERVAL);
    let mut has_answered = true;
    loop {
        // The room's next instance does not know this connection, so join again whenever the room exits.
        let mut room_exit = system.watch(&room);
        let history = room.ask(Join { name: name.clone(), inbox: me.clone() }).timeout(WAIT).retry().await?;
        send(socket, &Event::History(history)).await?;
        loop {
            tokio::select! {
                _ = &mut room_exit => break,
                Some(whisper) = inbox.next() => send(socket, &whisper).await?,
                Some(event) = events.next() => match event {
                    Ok(Event::Present(names)) if !names.contains(&name) => break,
                    Ok(event) => send(socket, &event).await?,
                    Err(_missed) => break,
                },
                received = socket.recv() => match received {
                    Some(Ok(ws::Message::Text(text))) => {
                        let said = room.ask(Say(Line { from: name.clone(), text: text.to_string() })).timeout(WAIT).retry();
                        if let Err(error) = said.await {
                            send(socket, &Event::Failed(error.text())).await?;
                        }
                    }
                    Some(Ok(_)) => has_answered = true,
                    Some(Err(_)) | None => return Ok(()),
                },
                _ = pings.tick() => match std::mem::take(&mut has_answered) {
                    true => write(socket, ws::Message::Ping(Default::default())).await?,
                    false => return Ok(()),
                },
            }
        }
    }
}

async fn send(socket: &mut WebSocket, event: &Event) -> odeon::Result {
    write(socket, ws::Message::text(serde_json::to_string(event).map_err(Error::other)?)).await
}

async fn write(socket: &mut WebSocket, message: ws::Message) -> odeon::Result {
    timeout(WAIT, socket.send(message)).await.map_err(Error::other)?.map_err(Error::other)
}
