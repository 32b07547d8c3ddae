//! The HTTP endpoints that serve the results.

use crate::{
    aircraft::{Aircraft, Flown},
    fleet::{MostDelayed, Totals, Warnings, fleet},
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::StatusCode,
    routing::get,
};
use odeon::System;
use serde_json::{Value, json};
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

/// The ask timeout. It is longer than the failover of a lost host's actors takes.
const WAIT: Duration = Duration::from_secs(15);

type Problem = (StatusCode, Json<Value>);

/// The reason why this host cannot read its source, if there is one.
#[derive(Clone, Default)]
pub(crate) struct SourceStatus(Arc<Mutex<Option<String>>>);

impl SourceStatus {
    /// Logs each new reason once.
    pub(crate) fn set(&self, problem: Option<String>) {
        let earlier = std::mem::replace(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner), problem.clone());
        if let Some(text) = problem.filter(|text| earlier.as_ref() != Some(text)) {
            tracing::warn!("{text}");
        }
    }
}

pub(crate) fn routes(system: System, status: SourceStatus) -> Router {
    Router::new()
        .route("/totals", get(|State(system)| totals(system, status)))
        .route("/delayed", get(delayed))
        .route("/aircraft/{tail}", get(aircraft))
        .with_state(system)
}

async fn totals(system: System, status: SourceStatus) -> Result<Json<Value>, Problem> {
    let mut totals = json!(fleet(&system).ask(Totals).retry().timeout(WAIT).await.map_err(unavailable)?);
    let mut warnings = fleet(&system).ask(Warnings).retry().timeout(WAIT).await.map_err(unavailable)?;
    warnings.extend(status.0.lock().unwrap_or_else(PoisonError::into_inner).clone());
    if !warnings.is_empty() {
        totals["warnings"] = warnings.into();
    }
    Ok(Json(totals))
}

async fn delayed(State(system): State<System>) -> Result<Json<Value>, Problem> {
    let ten = fleet(&system).ask(MostDelayed).retry().timeout(WAIT).await.map_err(unavailable)?.into_iter();
    Ok(Json(
        ten.map(
            |(tail, of)| json!({ "tail": tail, "flights": of.flights, "delayed": of.delayed, "minutes": of.minutes }),
        )
        .collect(),
    ))
}

async fn aircraft(
    State(system): State<System>,
    Path(tail): Path<String>,
    Query(wanted): Query<Flown>,
) -> Result<Json<Value>, Problem> {
    if wanted.day.as_ref().is_some_and(|day| day.replace(|letter: char| letter.is_ascii_digit(), "0") != "0000-00-00") {
        return Err((StatusCode::BAD_REQUEST, Json(json!({ "error": "day must be a date such as 2013-01-31" }))));
    }
    let tail = tail.trim().to_uppercase();
    // Use `find`, because `named` would start an actor for any tail number that a client sends.
    let Some(aircraft) = system.find::<Aircraft>(&tail).await.map_err(unavailable)? else {
        return Err((StatusCode::NOT_FOUND, Json(json!({ "error": format!("no flights found for aircraft {tail}") }))));
    };
    let flights = aircraft.ask(wanted).retry().timeout(WAIT).await.map_err(unavailable)?;
    Ok(Json(
        json!({ "tail": tail, "delayed": flights.iter().filter(|flight| flight.is_delayed()).count(), "flights": flights }),
    ))
}

fn unavailable(error: impl ToString) -> Problem {
    (StatusCode::SERVICE_UNAVAILABLE, Json(json!({ "error": error.to_string() })))
}
