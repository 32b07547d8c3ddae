//! Base 32 (RFC 4648) in lower case and without padding, for strings that people type or copy and paste.

use data_encoding::BASE32_NOPAD;

/// Why a string is not the base 32 encoding of the expected number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Base32Error {
    /// The length is wrong.
    #[error("it has {has} characters instead of {wants}")]
    Length {
        /// The actual number of characters.
        has: usize,
        /// The expected number of characters.
        wants: usize,
    },
    /// A character is not in the alphabet.
    #[error("it contains {0:?}, but only a to z and 2 to 7 are allowed")]
    Character(char),
    /// Bits are set beyond the last byte.
    #[error("its last character is invalid")]
    Tail,
}

pub(crate) fn encode(bytes: &[u8]) -> String {
    BASE32_NOPAD.encode(bytes).to_ascii_lowercase()
}

pub(crate) fn decode<const N: usize>(text: &str) -> Result<[u8; N], Base32Error> {
    check(text, BASE32_NOPAD.encode_len(N))?;
    let mut bytes = [0; N];
    // The characters and the length are valid, so only the trailing bits can be wrong.
    BASE32_NOPAD.decode_mut(text.to_ascii_uppercase().as_bytes(), &mut bytes).map_err(|_| Base32Error::Tail)?;
    Ok(bytes)
}

/// Checks that `text` consists of `length` characters of the alphabet.
pub(crate) fn check(text: &str, length: usize) -> Result<(), Base32Error> {
    if let Some(invalid) = text.chars().find(|character| !matches!(character, 'a'..='z' | '2'..='7')) {
        return Err(Base32Error::Character(invalid));
    }
    if text.len() == length { Ok(()) } else { Err(Base32Error::Length { has: text.len(), wants: length }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_rfc_4648_vectors() {
        for (bytes, text) in
            [("f", "my"), ("fo", "mzxq"), ("foo", "mzxw6"), ("foob", "mzxw6yq"), ("foobar", "mzxw6ytboi")]
        {
            assert_eq!(encode(bytes.as_bytes()), text);
        }
        assert_eq!(&decode::<6>("mzxw6ytboi").unwrap(), b"foobar");
        assert_eq!(&decode::<4>("mzxw6yq").unwrap(), b"foob");
    }

    #[test]
    fn errors_identify_the_defect() {
        assert_eq!(decode::<6>("mzxw6ytbo"), Err(Base32Error::Length { has: 9, wants: 10 }));
        assert_eq!(decode::<6>("mzxw6ytb1i"), Err(Base32Error::Character('1')));
        assert_eq!(decode::<6>("mzxw6ytbö"), Err(Base32Error::Character('ö')));
        assert_eq!(decode::<1>("MY"), Err(Base32Error::Character('M')));
        assert_eq!(decode::<1>("my======"), Err(Base32Error::Character('=')));
        assert_eq!(decode::<1>("mz"), Err(Base32Error::Tail));
    }
}
