//! Where a client finds its agent.

use crate::{error::Result, link::thread::AgentDial, runtime::backend::BoxFuture};
use std::path::PathBuf;

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) enum AgentLocation {
    /// The Unix socket of this host's agent.
    Socket(PathBuf),
    /// Any host of a cluster.
    #[cfg(feature = "remote")]
    Remote(odeon_transport::remote::RemoteCluster),
}

impl AgentLocation {
    pub(super) fn flushed(&self) -> Option<BoxFuture<'static, bool>> {
        match self {
            Self::Socket(_) => None,
            #[cfg(feature = "remote")]
            Self::Remote(cluster) => Some(Box::pin(cluster.clone().flushed())),
        }
    }

    /// Fails with `Error::Unreachable` unless the token is refused.
    pub(super) async fn dial(&self) -> Result<AgentDial> {
        match self {
            Self::Socket(path) => Ok(AgentDial::Path(path.clone())),
            #[cfg(feature = "remote")]
            Self::Remote(cluster) => Ok(AgentDial::Given(cluster.connect().await.map_err(remote_error)?)),
        }
    }
}

#[cfg(feature = "remote")]
pub(super) fn remote_error(error: odeon_transport::remote::RemoteError) -> crate::Error {
    match error {
        odeon_transport::remote::RemoteError::Unreachable(text) => {
            crate::Error::Unreachable { text, may_have_run: false }
        }
        refused => crate::Error::other(refused.to_string()),
    }
}
