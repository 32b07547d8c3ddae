use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/routes.md");

const INTRODUCTION: &str = "# Routes

This page is generated from the agent's table of routes. [HTTP and errors](http.md) explains how to use them, and `GET /openapi.json`
describes their parameters and responses.

An `open` route needs no [token](http.md#authentication), and neither do the files of the dashboard at `/ui/`. A `read` route also accepts the
read-only token. A `full` route needs the main token or, if the agent has none, a client that runs as the agent's user or as root.

| method | path | access | summary |
|---|---|---|---|
";

fn row(route: &Route) -> String {
    let method = route.method.to_uppercase();
    let access = format!("{:?}", route.access).to_lowercase();
    format!("| {method} | `{}` | {access} | {} |\n", route.documented_path(), route.summary)
}

#[test]
fn the_reference_page_is_current() {
    let mut page = INTRODUCTION.to_owned();
    page.extend(ROUTES.iter().map(row));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(PAGE).is_ok_and(|written| written == page);
    assert!(is_current, "docs/routes.md is outdated. Run `UPDATE_DOCS=1 cargo test --workspace reference_page`");
}

#[test]
fn axum_accepts_the_table() {
    assert!(router().has_routes());
}

/// The access control relies on this, because it does not know which route axum will choose.
#[test]
fn only_get_routes_need_less_than_full_access_and_no_two_of_them_overlap() {
    for route in ROUTES {
        if route.method != "get" {
            assert_eq!(route.access, Access::Full, "{}", route.path);
            continue;
        }
        let example = route.path.replace(['{', '*', '}'], "");
        let matching = ROUTES.iter().filter(|other| other.method == "get" && other.matches(&example));
        assert_eq!(Vec::from_iter(matching.map(|other| other.path)), [route.path]);
    }
}

#[test]
fn the_read_only_token_opens_neither_data_nor_secrets() {
    for path in ["/v1/actors", "/v1/actors/shop.cart/ann", "/v1/types/shop.cart", "/v1/deployments", "/metrics"] {
        assert!(has_access(path, Access::Read), "{path}");
    }
    for path in ["/v1/logs", "/v1/rows/a", "/v1/topics/a", "/v1/dead-letters", "/v1/deployments/a/history", "/v1/x"] {
        assert!(!has_access(path, Access::Read) && !has_access(path, Access::Open), "{path}");
    }
}
