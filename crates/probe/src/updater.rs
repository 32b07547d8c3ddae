//! `probe.updater`: deploys new code to the whole cluster when a message gives its location.

use odeon::prelude::*;

/// Deploys an executable. The reply is the version number, and is sent once all hosts run that version.
#[message(reply = u64)]
#[derive(Debug)]
pub struct NewCode {
    /// The deployment.
    pub name: String,
    /// The executable, on the updater's host.
    pub path: String,
    /// Its arguments.
    pub args: Vec<String>,
}

/// The actor.
#[derive(Debug, Default)]
pub struct Updater;

#[actor("probe.updater", stateless)]
impl Updater {
    async fn update(&mut self, code: NewCode, ctx: &mut Context<Self>) -> odeon::Result<u64> {
        Ok(ctx.system().deploy(code.name, code.path).args(code.args).await?.version)
    }
}
