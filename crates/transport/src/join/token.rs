//! Join tokens, which have the form `odeon1-<role>-<hash of the authority>-<id>-<secret>`.

use crate::{
    base32::{self, Base32Error},
    tls::Pin,
};
use odeon_protocol::directory::{Role, TokenId};
use rand::{TryRng as _, rngs::SysRng};
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

const PREFIX: &str = "odeon1";
/// 130 bits.
const SECRET_CHARACTERS: usize = 26;
/// A 20-bit checksum of the rest of the token, which detects copying errors.
pub(crate) const CHECK_CHARACTERS: usize = 4;
const ID_CHARACTERS: usize = 16;

/// A join token with its secret. [`fmt::Display`] writes the whole token, and [`fmt::Debug`] hides the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The role that the token grants.
    pub role: Role,
    /// The pin of its cluster's certificate authority.
    pub pin: Pin,
    /// The token's public id.
    pub id: TokenId,
    secret: String,
}

impl JoinToken {
    /// Makes a token with a random id and secret.
    ///
    /// # Errors
    /// Fails if the operating system provides no random numbers.
    pub fn create(role: Role, pin: Pin) -> Result<Self, TokenError> {
        let mut random = [0; 8 + 17];
        SysRng.try_fill_bytes(&mut random).map_err(|error| TokenError::NoRandomness(error.to_string()))?;
        let (id, secret) = random.split_at(8);
        let id = TokenId(u64::from_le_bytes(id.try_into().unwrap_or_default()));
        let mut secret = base32::encode(secret);
        secret.truncate(SECRET_CHARACTERS);
        Ok(Self { role, pin, id, secret })
    }

    /// Returns the value that the name directory stores in place of the secret. That value is enough to prove the token, so only voters
    /// have it.
    #[must_use]
    pub fn stored(&self) -> StoredSecret {
        StoredSecret(blake3::derive_key("odeon join v1", self.secret.as_bytes()))
    }

    fn without_secret(&self) -> String {
        format!("{PREFIX}-{}-{}-{}", self.role, self.pin, self.id)
    }
}

/// The key that is derived from a token's secret, and is used to prove it.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredSecret(pub [u8; 32]);

impl StoredSecret {
    /// Returns the keyed hash which proves that the token's holder sent `transcript`.
    pub(crate) fn tag(&self, transcript: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(&self.0, transcript)
    }
}

impl fmt::Debug for StoredSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredSecret(***)")
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}-{}", self.without_secret(), self.secret);
        write!(f, "{text}{}", checksum(&text))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({}-***)", self.without_secret())
    }
}

/// Returns the checksum that ends a token or a secret.
pub(crate) fn checksum(text: &str) -> String {
    let mut check = base32::encode(&blake3::hash(text.as_bytes()).as_bytes()[..5]);
    check.truncate(CHECK_CHARACTERS);
    check
}

impl FromStr for JoinToken {
    type Err = TokenError;

    /// Parses only the first line. `odeon token create` prints a hint below the token, which may have been saved in the same file.
    fn from_str(text: &str) -> Result<Self, TokenError> {
        let text = text.trim().lines().next().unwrap_or_default().trim_end();
        let parts: Vec<&str> = text.split('-').collect();
        if parts[0] != PREFIX {
            return Err(match parts[0].strip_prefix("odeon") {
                Some(version) if !version.is_empty() && version.bytes().all(|c| c.is_ascii_digit()) => {
                    TokenError::Version(version.to_owned())
                }
                _ => TokenError::Prefix,
            });
        }
        let [_, role, pin, id, secret] = parts[..] else { return Err(TokenError::Parts { has: parts.len() }) };
        let role = role.parse().map_err(TokenError::Role)?;
        let pin = pin.parse().map_err(TokenError::Pin)?;
        let id =
            Some(id).filter(|id| id.len() == ID_CHARACTERS).and_then(|id| id.parse().ok()).ok_or(TokenError::Id)?;
        base32::check(secret, SECRET_CHARACTERS + CHECK_CHARACTERS).map_err(TokenError::Secret)?;
        let secret = secret[..SECRET_CHARACTERS].to_owned();
        let token = Self { role, pin, id, secret };
        if token.to_string() == text { Ok(token) } else { Err(TokenError::Checksum) }
    }
}

/// Why a string is not a token. No message contains the secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The prefix is missing.
    #[error(
        "this is not a join token, because it does not begin with \"{PREFIX}-\". Create one with `odeon token create`"
    )]
    Prefix,
    /// The token has a newer format.
    #[error(
        "the token has format {0}, but this version of Odeon reads format 1. Run the same Odeon version on both sides"
    )]
    Version(String),
    /// The token does not have five parts.
    #[error("the token must have 5 parts, but has {has}. Copy the whole token")]
    Parts {
        /// The number of parts found.
        has: usize,
    },
    /// The role is invalid.
    #[error("cannot parse the token's role: {0}")]
    Role(String),
    /// The authority's hash is invalid.
    #[error("the token's third part is not a valid hash of a certificate authority: {0}. Copy the whole token")]
    Pin(Base32Error),
    /// The id is invalid.
    #[error("the token's id is not {ID_CHARACTERS} hexadecimal digits. Copy the whole token")]
    Id,
    /// The secret is malformed.
    #[error("the token's secret is malformed: {0}. Copy the whole token")]
    Secret(Base32Error),
    /// Every part is well-formed, but the checksum does not match.
    #[error("the token is damaged: its checksum does not match. Copy it again")]
    Checksum,
    /// A token could not be created, because no random numbers were available.
    #[error("cannot get random numbers from the operating system: {0}")]
    NoRandomness(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> JoinToken {
        let pin = "aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypq".parse().unwrap();
        JoinToken { role: Role::Member, pin, id: TokenId(0xfeed), secret: "abcdefghijklmnopqrstuvwxyz".into() }
    }

    #[test]
    fn golden_vector() {
        let text = "odeon1-member-aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypq-000000000000feed-abcdefghijklmnopqrstuvwxyzd66g";
        assert_eq!(sample().to_string(), text);
        let hex = data_encoding::HEXLOWER.encode(&sample().stored().0);
        assert_eq!(hex, "cf5a3dab45100ca51533ab32ed0727bb1fe6c2e1b0b40ab78cb36a0df63abf1b");
    }

    #[test]
    fn token_round_trips_and_debug_hides_its_secret() {
        let token = JoinToken::create(Role::Voter, sample().pin).unwrap();
        assert_eq!(format!(" {token}\n").parse::<JoinToken>().unwrap(), token);
        assert_eq!(format!("{token}\non the other host: …").parse::<JoinToken>().unwrap(), token);
        assert!(!format!("{token:?} {:?}", token.stored()).contains(&token.secret));
        assert_ne!(JoinToken::create(Role::Voter, sample().pin).unwrap().stored().0, token.stored().0);
    }

    #[test]
    fn errors_identify_the_defect_in_one_line() {
        let text = sample().to_string();
        let damaged = |from: &str, to: &str| text.replace(from, to).parse::<JoinToken>().unwrap_err();
        assert_eq!("".parse::<JoinToken>().unwrap_err(), TokenError::Prefix);
        assert_eq!(damaged("odeon1", "SWMTKN"), TokenError::Prefix);
        assert_eq!(damaged("odeon1", "odeon2"), TokenError::Version("2".into()));
        assert_eq!(damaged("-000000000000feed", ""), TokenError::Parts { has: 4 });
        assert!(matches!(damaged("member", "boss"), TokenError::Role(_)));
        assert_eq!(damaged("aaaqe", "aaaq"), TokenError::Pin(Base32Error::Length { has: 51, wants: 52 }));
        assert_eq!(damaged("aaaqe", "aaaq1"), TokenError::Pin(Base32Error::Character('1')));
        assert_eq!(damaged("feed", "fee"), TokenError::Id);
        assert_eq!(damaged("feed", "fexd"), TokenError::Id);
        assert_eq!(damaged("feed", "feef"), TokenError::Checksum);
        assert_eq!(damaged("member", "voter"), TokenError::Checksum);
        assert_eq!(damaged("xyz", "xya"), TokenError::Checksum);
        assert_eq!(damaged("xyz", "xy"), TokenError::Secret(Base32Error::Length { has: 29, wants: 30 }));
        assert_eq!(damaged("xyz", "xyß"), TokenError::Secret(Base32Error::Character('ß')));
        for error in [damaged("odeon1", "x"), damaged("feed", "fee"), damaged("xyz", "xya")] {
            let text = error.to_string();
            assert!(!text.contains('\n') && !text.contains("abcdefgh"), "{text}");
        }
    }
}
