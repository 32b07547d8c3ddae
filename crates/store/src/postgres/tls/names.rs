//! Matches a host against the names in a certificate, by libpq's rules for `sslmode=verify-full`.

use std::net::IpAddr;
use x509_parser::prelude::{GeneralName, X509Certificate};

/// Returns whether the certificate is for `host`.
///
/// The common name counts only if the certificate has no alternative name of the host's kind (DNS name or IP address).
/// If an issuer has name constraints, only the names that webpki has checked against those constraints count.
pub(super) fn matches(certificate: &X509Certificate<'_>, host: &str, is_constrained: bool) -> bool {
    let Ok(extension) = certificate.subject_alternative_name() else { return false };
    let address = host.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let mut uses_common_name = !is_constrained;
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        let (is_match, is_of_hosts_kind) = match (name, &address) {
            (GeneralName::DNSName(name), None) => (matches_pattern(name, host), true),
            (GeneralName::DNSName(name), Some(_)) => (*name == host && !is_constrained, false),
            (GeneralName::IPAddress(octets), Some(address)) => (octets == address, true),
            _ => (false, false),
        };
        if is_match {
            return true;
        }
        uses_common_name &= !is_of_hosts_kind;
    }
    let common_name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    uses_common_name && common_name.is_some_and(|name| matches_pattern(name, host))
}

/// A leading `*.` stands for exactly one label.
fn matches_pattern(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && !domain.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => pattern.eq_ignore_ascii_case(host),
    }
}
