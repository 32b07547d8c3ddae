//! Traces of asks. An ask of a sampled trace carries a [`TraceContext`], and each process that it reaches reports a [`Span`].

use serde::{Deserialize, Serialize};

/// Identifies a trace and one of its spans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    /// The id of the trace, with the upper half first.
    pub trace: [u64; 2],
    /// The id of the span.
    pub span: u64,
}

impl TraceContext {
    /// Parses a W3C `traceparent` header. Returns the context and whether the caller records the trace.
    #[must_use]
    pub fn from_traceparent(header: &str) -> Option<(Self, bool)> {
        let hex = |text: &str, digits: usize| {
            let is_hex = text.len() == digits && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(text, 16).ok().filter(|_| is_hex)
        };
        let mut parts = header.split('-');
        let mut next = |digits| hex(parts.next()?, digits);
        let version = next(2)?;
        let trace = next(32)?;
        let span = next(16)?;
        let flags = next(2)?;
        // A later version may have more parts.
        let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
        is_valid.then_some((Self { trace: [(trace >> 64) as u64, trace as u64], span: span as u64 }, flags & 1 == 1))
    }

    /// Returns the id of the trace in hexadecimal.
    #[must_use]
    pub fn trace_id(&self) -> String {
        format!("{:016x}{:016x}", self.trace[0], self.trace[1])
    }
}

/// The time from the arrival of an ask to its reply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Span {
    /// Its trace, and its own id.
    pub context: TraceContext,
    /// The id of the span that has caused it, or 0.
    pub parent: u64,
    /// Its name.
    pub name: String,
    /// When it began, in nanoseconds since 1970.
    pub start: u64,
    /// When it ended.
    pub end: u64,
    /// Further facts, by key.
    pub attributes: Vec<(String, String)>,
    /// Why the ask failed.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_traceparent_is_accepted() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let (context, is_sampled) = TraceContext::from_traceparent(valid).unwrap();
        assert_eq!((&*context.trace_id(), context.span, is_sampled), (&valid[3..35], 0xf0_67aa_0ba9_02b7, true));
        assert_eq!(TraceContext::from_traceparent(&valid.replace("-01", "-00")), Some((context, false)));
        let zero_span = valid.replace("00f067aa0ba902b7", "0000000000000000");
        for wrong in
            ["", &valid[..50], &valid.to_uppercase(), &format!("{valid}-00"), &valid.replace("-4b", "-+b"), &zero_span]
        {
            assert_eq!(TraceContext::from_traceparent(wrong), None, "{wrong}");
        }
    }
}
