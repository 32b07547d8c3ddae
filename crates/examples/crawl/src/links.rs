//! Extracts the links from a page in any character set.

use crate::limits::{LINK_BYTES_MAX, LINKS_MAX, URL_BYTES_MAX};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use html5gum::{DefaultEmitter, Token, Tokenizer};
use reqwest::Url;
use std::collections::BTreeSet;

/// Returns the URL's scheme, host and port. Each such site has its own robots.txt.
pub(crate) fn site_of(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(end, _)| &url[..end])
}

/// Normalizes a URL and removes its login. Returns `None` if it is too long, or is neither HTTP nor HTTPS.
pub(crate) fn plain(mut url: Url) -> Option<String> {
    url.set_fragment(None);
    url.set_password(None).and(url.set_username("")).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.as_str().len() <= URL_BYTES_MAX).then(|| url.into())
}

/// Returns the URL in the value of a `Refresh` header or tag, such as `5; url='/home'`.
pub(crate) fn refresh_target(value: &str) -> Option<&str> {
    let rest = value.trim_start_matches(|letter: char| letter.is_ascii_digit() || ". \t;,".contains(letter));
    let named = rest.split_once('=').filter(|(name, _)| name.trim().eq_ignore_ascii_case("url"));
    Some(named.map_or(rest, |(_, url)| url).trim().trim_matches(['"', '\''])).filter(|url| !url.is_empty())
}

/// Returns the distinct links of an HTML page, together with those that are `known` from its headers.
pub(crate) fn of_html(url: &Url, content_type: &str, body: &[u8], known: Vec<String>) -> Vec<String> {
    let declared = charset(content_type)
        .or_else(|| Some(charset(&String::from_utf8_lossy(&body[..body.len().min(1024)]))?.output_encoding()));
    let (text, encoding, _) =
        declared.unwrap_or(if str::from_utf8(body).is_ok() { UTF_8 } else { WINDOWS_1252 }).decode(body);
    let mut base = None;
    let mut links = BTreeSet::from_iter(known);
    let mut emitter = DefaultEmitter::default();
    let mut bytes = 0;
    // Do not parse the contents of a script as tags.
    emitter.naively_switch_states(true);
    for token in Tokenizer::new_with_emitter(&*text, emitter).flatten() {
        let Token::StartTag(tag) = token else { continue };
        let attribute = |name: &[u8]| Some(String::from_utf8_lossy(tag.attributes.get(name)?));
        // Encode the query in the page's character set, as browsers do.
        let resolve = |written: &str| {
            Url::options()
                .base_url(base.as_ref().or(Some(url)))
                .encoding_override(Some(&|query| encoding.encode(query).0))
                .parse(written)
                .ok()
        };
        let target = match &tag.name[..] {
            _ if links.len() >= LINKS_MAX || bytes >= LINK_BYTES_MAX => break,
            b"base" if base.is_none() => {
                base = attribute(b"href").and_then(|href| resolve(&href));
                None
            }
            b"a" | b"area" => attribute(b"href").and_then(|href| resolve(&href)),
            b"frame" | b"iframe" => attribute(b"src").and_then(|src| resolve(&src)),
            b"meta" if attribute(b"http-equiv").is_some_and(|name| name.eq_ignore_ascii_case("refresh")) => {
                attribute(b"content").and_then(|content| resolve(refresh_target(&content)?))
            }
            _ => None,
        };
        if let Some(link) = target.and_then(plain).filter(|link| !links.contains(link)) {
            bytes += link.len();
            links.insert(link);
        }
    }
    links.into_iter().collect()
}

fn charset(text: &str) -> Option<&'static Encoding> {
    let text = text.to_ascii_lowercase();
    let label =
        text.split_once("charset")?.1.split([' ', '=', '"', '\'', ';', '/', '>']).find(|word| !word.is_empty())?;
    Encoding::for_label(label.as_bytes())
}

#[cfg(test)]
mod tests {
    #[test]
    fn links_are_read_as_a_browser_does() {
        for (html, link) in [
            (&b"<A HREF=../c#x><a href=' /c '><a href='mailto:a@b'>"[..], "http://h/c"),
            (b"<base href='/z/'><a href='c?a=1&amp;b=2'>", "http://h/z/c?a=1&b=2"),
            (b"<!-- <a href=x> --><script>'<a href=y>'</script><a href=//H:80>", "http://h/"),
            (b"<meta http-equiv=Refresh content=\"0.5; URL = 'c?d=e'\">", "http://h/a/c?d=e"),
            (b"<meta http-equiv=refresh content=30><meta http-equiv=refresh content='1,/c'>", "http://h/c"),
            (b"<a href='http://ann:secret@h/c'>", "http://h/c"),
            (b"<a href='/caf\xe9?\xe9'>", "http://h/caf%C3%A9?%E9"),
            (b"<meta charset=\"koi8-r\"><a href='/\xc1'>", "http://h/%D0%B0"),
        ] {
            assert_eq!(super::of_html(&"http://h/a/b".parse().unwrap(), "text/html", html, Vec::new()), [link]);
        }
    }
}
