//! Creates tokens on the agent that receives the request. The name directory stores only values derived from the secret.

use crate::{error::ProposeError, shared::ConventionCore};
use odeon_cluster::directory::{Command, Denied, Role, Secret, Token};
use odeon_sys::clock::unix_now;
use odeon_transport::{
    join::JoinToken,
    tls::{Certificate, Pin},
};
use std::time::Duration;

pub(crate) async fn create(
    shared: &ConventionCore,
    role: Role,
    admin: bool,
    life: Duration,
    uses: Option<u32>,
) -> Result<String, ProposeError> {
    // `BadName` carries a free-form message for the user.
    let failed = |why: String| ProposeError::Denied(Denied::BadName(why));
    let may_vote =
        || shared.copies.read(|directory| directory.member(shared.me).is_none_or(|me| me.role == Role::Voter));
    // The leader would refuse this too, but without a helpful message.
    if (role == Role::Voter || admin) && !may_vote() {
        return Err(ProposeError::NoVoter(shared.data.host().to_owned()));
    }
    let root: Certificate = shared.identity.roots().into_iter().next().ok_or(ProposeError::Stopping)?;
    let minted = JoinToken::create(role, Pin::of(&root)).map_err(|error| failed(error.to_string()))?;
    let now = unix_now();
    let token = Token { id: minted.id, role, admin, expires: now.saturating_add(life.as_secs().max(1)), uses };
    let secret = Secret(minted.stored().0.to_vec());
    shared.proposals.propose(Command::CreateToken { token, secret, now }).await?;
    Ok(minted.to_string())
}
