//! `?` on a foreign error points to `Error::other`, and a program can still convert its own errors.

struct Own;

impl From<Own> for odeon::Error {
    fn from(_: Own) -> Self {
        Self::other("own")
    }
}

fn main() -> odeon::Result {
    "1".parse::<u8>()?;
    Err(Own)?
}
