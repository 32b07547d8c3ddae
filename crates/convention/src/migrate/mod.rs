//! Migrates the data directory of an earlier release.
//!
//! Releases up to 0.1.3 accept only version 1 of the identity record, which has no checksum. The record keeps that version until
//! [`DataDir::mark_migrated`], so that those releases can still open the data directory. The mark has to precede any change that they
//! would misread.

mod upgrade;

use crate::{
    ConventionConfig,
    error::ConventionStartError,
    identity::{Belonging, DataDir},
};
use odeon_transport::quic::Endpoint;

/// Migrates a member's data directory if it needs that. This first waits until enough other hosts have been upgraded.
pub(crate) async fn data_directory(
    config: &ConventionConfig,
    data: &DataDir,
    belonging: &Belonging,
    endpoint: &Endpoint,
) -> Result<(), ConventionStartError> {
    if !data.needs_migration() {
        return Ok(());
    }
    let waited = upgrade::await_voters(config, data, belonging, endpoint).await;
    waited.map_err(|error| ConventionStartError::Other(error.to_string()))?;
    data.mark_migrated()?;
    tracing::info!("migrating the data directory; earlier releases refuse it from now on");
    Ok(())
}
