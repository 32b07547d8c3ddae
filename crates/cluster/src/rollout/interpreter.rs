//! Restricts the deployment of a bundle to the hosts that have its interpreter.
//!
//! A version's record cannot get a field for the interpreter. It is therefore the first term of the version's requirement, in
//! parentheses: `(python3.12)` or `(python3.12) && (gpu)`. Each new build replaces that term and keeps the operator's part.

use crate::{HostView, Liveness, Requirement};
use odeon_protocol::{Reason, bundle::PythonVersion, control::Refusal};

/// A message names at most this many hosts.
const HOSTS_SHOWN: usize = 10;

/// Where a new build runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildHosts {
    /// The requirement of its version.
    pub requires: String,
    /// Names the hosts that are left out only because they lack the interpreter.
    pub warning: Option<String>,
}

impl BuildHosts {
    /// Combines the requirement that was given or is inherited with the build's interpreter, if it has one.
    ///
    /// # Errors
    ///
    /// Fails if the requirement of a bundle is invalid, or if none of the hosts that meet it has the interpreter.
    pub fn of(python: Option<PythonVersion>, requires: &str, hosts: &[HostView]) -> Result<Self, Refusal> {
        let own = operators_part(requires).unwrap_or(requires);
        let Some(python) = python else { return Ok(Self { requires: own.to_owned(), warning: None }) };
        let requires = if own.trim().is_empty() { format!("({python})") } else { format!("({python}) && ({own})") };
        let wanted = parse(own)?;
        let needed = parse(&requires)?;
        let (able, lacking): (Vec<_>, Vec<_>) = hosts
            .iter()
            .filter(|host| !host.witness && host.liveness == Liveness::Up && wanted.fits(&host.capabilities))
            .partition(|host| needed.fits(&host.capabilities));
        if lacking.is_empty() {
            return Ok(Self { requires, warning: None });
        }
        let text = format!(
            "this version cannot run on {}, because the agent has not found {python} there. Install it and restart \
             the agent, or deploy with a Python version that `odeon hosts` lists",
            names(&lacking)
        );
        if able.is_empty() {
            Err(Refusal { reason: Reason::NoHost, text })
        } else {
            Ok(Self { requires, warning: Some(text) })
        }
    }
}

fn parse(text: &str) -> Result<Requirement, Refusal> {
    text.parse::<Requirement>().map_err(|error| Refusal { reason: Reason::Decode, text: error.to_string() })
}

/// Returns a requirement without its interpreter, or `None` if it has none.
fn operators_part(requires: &str) -> Option<&str> {
    let (first, rest) = requires.strip_prefix('(')?.split_once(')')?;
    PythonVersion::from_name(first)?;
    if rest.is_empty() {
        Some(rest)
    } else {
        rest.strip_prefix(" && (")?.strip_suffix(')').filter(|own| parse(own).is_ok())
    }
}

fn names(hosts: &[&HostView]) -> String {
    let mut names: Vec<_> = hosts.iter().map(|host| &*host.name).collect();
    names.sort_unstable();
    match names.split_at(names.len().min(HOSTS_SHOWN)) {
        (all, []) => all.join(", "),
        (shown, more) => format!("{} and {} more", shown.join(", "), more.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capability;

    #[test]
    fn each_build_replaces_the_interpreter_and_keeps_the_rest() {
        let next = |python: Option<u8>, requires: &str| {
            BuildHosts::of(python.map(PythonVersion), requires, &[]).unwrap().requires
        };
        assert_eq!([next(Some(12), ""), next(Some(12), "a || b")], ["(python3.12)", "(python3.12) && (a || b)"]);
        for own in ["", "a || b", "python3.11", "python3.11 && (a)", "(python3.11) && (a) || (b)"] {
            let first = next(Some(12), own);
            assert_eq!((next(Some(13), &first), &*next(None, &first)), (next(Some(13), own), own));
            assert_eq!(next(None, own), own);
        }
    }

    #[test]
    fn hosts_that_lack_only_the_interpreter_are_named() {
        let hosts = [("h1", "python3.12"), ("h3", "python3.11"), ("h2", "gpu")].map(|(name, has)| HostView {
            name: name.to_owned(),
            liveness: Liveness::Up,
            capabilities: [capability::parse(has).unwrap()].into(),
            ..HostView::default()
        });
        let choose = |requires| BuildHosts::of(Some(PythonVersion(12)), requires, &hosts);
        assert!(choose("").unwrap().warning.unwrap().contains("on h2, h3, because"));
        assert!(choose("gpu").unwrap_err().text.contains("on h2, because"));
        assert_eq!(choose("python3.12").unwrap().warning, None);
        assert_eq!(choose("a) || (b").unwrap_err().reason, Reason::Decode);
    }
}
