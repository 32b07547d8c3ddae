//! `odeon token create | list | revoke`.

use crate::{args::TokenCommand, client::AgentClient, commands::lists::print_done, failure::CommandOutcome, output};
use odeon_protocol::api::{NewToken, TokenRow, request};
use std::time::{Duration, SystemTime};

/// Runs `odeon token …`.
pub(crate) async fn run(client: &AgentClient, command: TokenCommand, as_json: bool) -> CommandOutcome {
    match command {
        TokenCommand::Create { role, ttl, uses } => {
            let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            let rights = match &*role {
                "admin" => "can deploy code and operate the cluster",
                "backup" => "has a client's rights and can take backups, which contain the cluster's private key",
                _ => "admits clients only",
            };
            let example = if role == "backup" { "backup FILE" } else { "status" };
            let request = request::CreateToken { role: Some(role), ttl_ms: Some(ttl_ms), uses: uses.map(u64::from) };
            let made: NewToken = client.call(request).await?;
            if as_json {
                output::json(&made);
                return Ok(());
            }
            let NewToken { token, join, warning } = made;
            output::line(&token);
            warning.iter().for_each(|warning| output::note(format!("warning: {warning}")));
            // The hint goes to standard error, so that a script captures only the token.
            let is_client = token.starts_with("odeon1-client-");
            if is_client && uses.is_some() {
                output::note(
                    "warning: remote clients cannot use this token, because --uses counts only hosts that join",
                );
            } else if is_client {
                output::note(format!(
                    "this token {rights}. On any machine, put it in ODEON_TOKEN and run: odeon --remote {join} {example}"
                ));
            } else {
                output::note(format!(
                    "run this on the new host, adding --worker for each worker that it should run: \
                     ODEON_TOKEN={token} odeon agent --join {join}"
                ));
            }
        }
        TokenCommand::List => {
            let tokens: Vec<TokenRow> = client.call(request::Tokens).await?;
            let row = |token: &TokenRow| {
                let uses = token.uses_left.map_or("-".to_owned(), |uses| uses.to_string());
                let role = if token.admin { "admin" } else { &token.role };
                vec![token.id.clone(), role.to_owned(), expiry(token.expires, SystemTime::now()), uses]
            };
            if as_json || tokens.is_empty() {
                print_done(&tokens, as_json, "no tokens");
            } else {
                output::table(&["ID", "ROLE", "EXPIRES", "USES LEFT"], &tokens.iter().map(row).collect::<Vec<_>>());
            }
        }
        TokenCommand::Revoke { id } => {
            let done = client.call_json(request::RevokeToken { id: id.clone() }).await?;
            print_done(&done, as_json, &format!("token {id} revoked"));
        }
    }
    Ok(())
}

/// Formats an expiry time, given in seconds since the Unix epoch, relative to `now`.
fn expiry(seconds: u64, now: SystemTime) -> String {
    let when = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
    match when.map(|when| when.duration_since(now)) {
        None => "never".to_owned(),
        Some(Ok(left)) => format!("in {}", output::span(left.as_secs())),
        Some(Err(since)) => format!("expired {} ago", output::span(since.duration().as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_token_is_shown_as_expired() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100_000);
        let expiries = [103_600_u64, 99_990, u64::MAX].map(|seconds| expiry(seconds, now));
        assert_eq!(expiries, ["in 60 min", "expired 10 s ago", "never"]);
    }
}
