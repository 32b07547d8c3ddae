//! The bound HTTP port. It may be opened before the rest of the agent, so that probes get an answer while the host waits to join.

use super::{
    HttpError, connections,
    credentials::{CredentialError, Credentials},
    guard::AccessRules,
    pipeline::{RequestPipeline, Routes},
    threads::ConnectionThreads,
};
use crate::{
    config::{AgentConfig, Bind},
    observe::metrics::Metrics,
};
use axum::{Json, Router, http::StatusCode, routing::get};
use odeon_convention::identity::waits_for;
use odeon_protocol::{Reason, api::Health, control::Refusal};
use odeon_sys::task::run_blocking;
use std::{io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::info;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Why the port cannot be opened.
pub(crate) enum PortError {
    Credentials(CredentialError),
    Bind(SocketAddr, io::Error),
}

/// See the module documentation.
pub(crate) struct HttpPort {
    pub(crate) address: SocketAddr,
    listener: TcpListener,
    rules: Arc<AccessRules>,
}

impl HttpPort {
    /// Returns `None` if HTTP is disabled.
    pub(crate) async fn open(config: &AgentConfig) -> Result<Option<Self>, PortError> {
        let Some(wanted) = &config.http else { return Ok(None) };
        let credentials = Credentials::open(config).map_err(PortError::Credentials)?;
        let failed = |why| PortError::Bind(wanted.address, why);
        let listener = bind(wanted).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        info!(%address, "{}", if credentials.tls.is_some() { "HTTPS" } else { "HTTP" });
        let advertised = config.advertise.as_deref().and_then(|address| Some(address.rsplit_once(':')?.0.to_owned()));
        let names = [config.name.clone()].into_iter().chain(advertised).collect();
        Ok(Some(Self { address, listener, rules: Arc::new(AccessRules { names, credentials }) }))
    }

    /// Reports that the agent is alive but not ready, until the future is dropped.
    pub(crate) async fn serve_while_joining(&self, data: PathBuf) {
        let not_ready = move || async move {
            let why = run_blocking(move || waits_for(&data)).await.flatten();
            let waiting_for = format!("cluster membership{}", why.map(|why| format!(": {why}")).unwrap_or_default());
            let health = Health { ready: false, waiting_for: Some(waiting_for), ..Health::default() };
            (StatusCode::SERVICE_UNAVAILABLE, Json(health))
        };
        let text = "the agent is waiting to join the cluster. Its log has the reason";
        let routes = Router::new()
            .route("/healthz", get(|| async { "alive\n" }))
            .route("/readyz", get(not_ready))
            .fallback(move || async move { HttpError::from(Refusal::new(Reason::Unreachable, text)) });
        let stop = CancellationToken::new();
        // A connection that stayed open would keep getting these routes.
        let _close_connections = stop.clone().drop_guard();
        self.serve(routes.into(), Arc::default(), ConnectionThreads::current(), stop).await;
    }

    pub(super) async fn serve(
        &self,
        routes: Routes,
        metrics: Arc<Metrics>,
        threads: ConnectionThreads,
        stop: CancellationToken,
    ) {
        let reload = async {
            loop {
                sleep(RELOAD_INTERVAL).await;
                let rules = self.rules.clone();
                run_blocking(move || rules.credentials.reload()).await;
            }
        };
        let pipeline = Arc::new(RequestPipeline::new(self.rules.clone(), metrics, routes));
        tokio::select! {
            () = connections::serve(&self.listener, pipeline, threads, stop) => {}
            () = reload, if self.rules.credentials.has_files() => {}
        }
    }
}

/// Binds the listener. If the default port is in use, a free port is used instead.
async fn bind(wanted: &Bind) -> io::Result<TcpListener> {
    match (TcpListener::bind(wanted.address).await, wanted.fallback()) {
        (Err(error), Some(other)) if error.kind() == io::ErrorKind::AddrInUse => {
            let listener = TcpListener::bind(other).await?;
            info!(taken = %wanted.address, address = %listener.local_addr()?, "the default HTTP port is in use; using another port");
            Ok(listener)
        }
        (bound, _) => bound,
    }
}
