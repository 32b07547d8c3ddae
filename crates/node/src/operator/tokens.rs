//! Creates, lists and revokes tokens.

use super::OperatorService;
use odeon_convention::ProposeError;
use odeon_protocol::{
    Reason,
    api::{NewToken, RevokeTokenReply, TokenRow},
    control::Refusal,
    directory::{Denied, Role, TokenId},
};
use std::{path::Path, time::Duration};

/// The default lifetime of a token.
const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);

/// A valid request for a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenRequest {
    Admin { life: Duration },
    Backup { life: Duration },
    Join { role: Role, life: Duration, uses: Option<u32> },
}

impl TokenRequest {
    /// Checks the fields of an operator's command, and fills in the defaults.
    pub(crate) fn new(role: Option<&str>, ttl_ms: Option<u64>, uses: Option<u64>) -> Result<Self, Refusal> {
        let life = ttl_ms.map_or(TOKEN_LIFE, Duration::from_millis);
        let uses = uses.map(|uses| u32::try_from(uses).unwrap_or(u32::MAX));
        let request = match role.unwrap_or("voter") {
            "admin" | "backup" if uses.is_some() => {
                return Err(Refusal::new(
                    Reason::Protocol,
                    "a backup token or an admin token cannot have a limit on its uses",
                ));
            }
            "admin" => Self::Admin { life },
            "backup" => Self::Backup { life },
            role => Self::Join {
                role: role.parse::<Role>().map_err(|why| Refusal::new(Reason::Protocol, why))?,
                life,
                uses,
            },
        };
        if life.is_zero() || uses == Some(0) {
            let text = "a token's lifetime and number of uses must be greater than zero";
            return Err(Refusal::new(Reason::Protocol, text));
        }
        Ok(request)
    }
}

/// Recognizes Docker and Podman, whose default networks are behind NAT.
fn is_in_container() -> bool {
    ["/.dockerenv", "/run/.containerenv"].iter().any(|marker| Path::new(marker).exists())
}

impl OperatorService {
    pub(crate) async fn create_token(self, request: TokenRequest) -> Result<NewToken, Refusal> {
        let join = self.join_address();
        let token = match request {
            TokenRequest::Admin { life } => self.convention.create_admin_token(life).await?,
            TokenRequest::Backup { life } => self.convention.create_backup_token(life).await?,
            TokenRequest::Join { role, life, uses } => self.convention.create_token(role, life, uses).await?,
        };
        let warning = (self.convention.is_address_detected() && is_in_container()).then(|| {
            format!(
                "this agent runs in a container without --advertise, so other machines may be unable to reach {join}. Publish \
                 UDP port {port}, and start the agent with --advertise MACHINE_ADDRESS:{port}",
                port = self.convention.listens_on().port()
            )
        });
        Ok(NewToken { token, join, warning })
    }

    /// Returns the address that a joining host should connect to.
    fn join_address(&self) -> String {
        let me = self.convention.me();
        let known = self.convention.directory(|directory| directory.member(me).map(|member| member.address.clone()));
        known.unwrap_or_else(|| self.convention.listens_on().to_string())
    }

    pub(crate) fn token_list(&self) -> Vec<TokenRow> {
        let entries = self.convention.tokens().into_iter().map(|token| TokenRow {
            id: token.id.to_string(),
            role: if token.is_for_backups() { "backup" } else { token.role.word() }.to_owned(),
            admin: token.admin && !token.is_for_backups(),
            expires: token.expires,
            uses_left: token.uses.filter(|_| !token.is_for_backups()),
        });
        entries.collect()
    }

    pub(crate) async fn revoke_token(self, id: String) -> Result<RevokeTokenReply, Refusal> {
        let unknown = |id: &str| {
            Refusal::new(Reason::NoSuchActor, format!("{id}: there is no such token. See `odeon token list`"))
        };
        let id = id.parse::<TokenId>().map_err(|_| unknown(&id))?;
        match self.convention.revoke_token(id).await {
            Ok(()) => Ok(RevokeTokenReply { revoked: id.to_string() }),
            Err(ProposeError::Denied(Denied::TokenUnknown(_))) => Err(unknown(&id.to_string())),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_token_admits_any_number_of_voters_for_a_day() {
        let expected = TokenRequest::Join { role: Role::Voter, life: Duration::from_secs(86_400), uses: None };
        assert_eq!(TokenRequest::new(None, None, None), Ok(expected));
    }

    #[test]
    fn given_values_replace_the_defaults() {
        let life = Duration::from_millis(5);
        let member = TokenRequest::Join { role: Role::Member, life, uses: Some(u32::MAX) };
        assert_eq!(TokenRequest::new(Some("member"), Some(5), Some(1 << 40)), Ok(member));
        assert_eq!(TokenRequest::new(Some("admin"), Some(5), None), Ok(TokenRequest::Admin { life }));
    }

    #[test]
    fn invalid_requests_are_refused() {
        for (role, ttl_ms, uses) in [
            ("admin", None, Some(1)),
            ("admin", Some(0), None),
            ("voter", Some(0), None),
            ("voter", None, Some(0)),
            ("boss", None, None),
        ] {
            let refused = TokenRequest::new(Some(role), ttl_ms, uses).map_err(|why| why.reason);
            assert_eq!(refused, Err(Reason::Protocol), "{role} {ttl_ms:?} {uses:?}");
        }
    }
}
