//! Tests the dashboard in a real browser. They need the packages `chromium` and `chromium-driver`:
//!
//! ```text
//! cargo test --profile optimized --test scenarios dashboard -- --ignored --skip scale
//! ```
//!
//! If `ODEON_SCREENSHOTS` names a folder, screenshots of every page are saved there.

mod browser;
mod poll;
mod scale;

use crate::harness::{Agent, Convention, executable, free_address, wait_for};
use browser::Browser;
use serde_json::json;
use std::{fs, path::PathBuf};

const HOSTILE_NAME: &str = "probe.account/<script>alert(1)</script>";

/// The name of each page's screenshots, and its route.
const PAGES: [(&str, &str); 12] = [
    ("overview", ""),
    ("actors", "actors"),
    ("actor", "actors/probe.account%2Fann"),
    ("types", "types"),
    ("type", "types/probe.account"),
    ("troupes", "troupes"),
    ("deployments", "deployments"),
    ("deployment", "deployments/bank"),
    ("hosts", "hosts"),
    ("events", "events"),
    ("logs", "logs"),
    ("dead-letters", "dead-letters"),
];

/// A browser, and the HTTP address of the agent whose dashboard it shows.
#[derive(Debug)]
struct Dashboard {
    browser: Browser,
    address: String,
}

impl Dashboard {
    /// Shows a page, and waits until its panels have loaded.
    #[track_caller]
    fn show(&self, route: &str) {
        let browser = &self.browser;
        // A change of the fragment alone would leave the previous page visible for a moment.
        browser.open("about:blank");
        browser.open(&format!("http://{}/ui/#/{route}", self.address));
        let is_loaded = || browser.count("h1") == 1 && browser.count(".loading") == 0;
        browser.wait_until(&format!("the page #/{route} to load"), is_loaded);
    }

    #[track_caller]
    fn assert_no_console_errors(&self) {
        assert_eq!(self.browser.console_errors(), Vec::<String>::new());
    }
}

/// Deploys `probe.account` with a 64-bit balance. The probe ignores `label`, but a new one makes a new version.
#[track_caller]
fn deploy(agent: &Agent, label: &str) {
    let probe = executable("probe").display().to_string();
    let ran = agent.odeon(&["deploy", "bank", &probe, "--env", &format!("LABEL={label}"), "--", "account", "wide"]);
    assert_eq!(ran.code, 0, "{ran:?}");
}

/// Starts three voters with a few accounts. The first one serves HTTP at `address`.
fn bank(address: &str) -> Convention {
    let mut convention = Convention::one(&["--http", address]);
    let token = convention.token("voter");
    for _ in 0..2 {
        convention.spawn(&token, &[]).ready();
    }
    let h1 = &convention.agents[0];
    wait_for("three voters", || (h1.json(&["status"])["voters"].as_array()?.len() == 3).then_some(()));
    deploy(h1, "first");
    for name in ["probe.account/ann", "probe.account/bob", HOSTILE_NAME] {
        assert_eq!(h1.ask(name, "Pay", &json!({ "cents": 500 }).to_string()), 500);
    }
    convention
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn an_operator_inspects_an_actor_and_follows_a_rollout_and_a_host_failure() {
    let address = free_address("127.0.0.1");
    let mut convention = bank(&address);
    let dashboard = Dashboard { browser: Browser::start(), address };
    let browser = &dashboard.browser;

    dashboard.show("");
    browser.wait_for_text("#health", "All 3 hosts are up, and saved states would survive the loss of 1 host.");
    find_an_actor_and_send_it_a_message(&dashboard, &convention.agents[0]);
    a_hostile_name_stays_text(&dashboard);

    dashboard.show("deployments/bank");
    deploy(&convention.agents[0], "second");
    browser.wait_until("two finished rollouts", || browser.text("#history").matches("deployed").count() == 2);
    browser.wait_until("three hosts to finish the rollout", || browser.count(".steps.good") == 3);
    visit_every_page(&dashboard);
    dashboard.assert_no_console_errors();

    dashboard.show("");
    convention.agents[2].kill();
    browser.wait_for_text("#replicas", "no response");
    browser.wait_for_text("#health", "saved states may not survive the loss of a host");
    browser.wait_until("h3 to be down on the map", || browser.count("[data-host=h3][data-state=down]") == 1);
    browser.wait_for_text("#health", "Host h3 is down");
    dashboard.assert_no_console_errors();

    convention.agents[0].kill();
    browser.wait_for_text("#notices", "The agent is unreachable");
    browser.wait_for_text("#health", "unknown");
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn an_operator_finds_a_stuck_delivery_in_the_overview_and_returns_it() {
    let address = free_address("127.0.0.1");
    let convention = Convention::one(&["--http", &address]);
    crate::progress::deploy(&convention.agents[0]);
    convention.agents[0].ask("probe.hub/<b>", "Fan", r#"{"count": 1, "route": ["probe.unknown/1"]}"#);
    let dashboard = Dashboard { browser: Browser::start(), address };
    let browser = &dashboard.browser;
    dashboard.show("");
    browser.wait_for_text("#health", "The delivery of probe.Load from probe.hub/<b> to probe.unknown/1 is stuck");
    browser.click("#health a[href^='#/actors/']");
    browser.wait_for_text("#deliveries", "no worker on any host runs the type probe.unknown");
    browser.click(".work-return");
    browser.click("dialog .danger");
    browser.wait_for_text("#outcome", "The delivery was returned.");
    browser.wait_for_text("#deliveries", "No deliveries are waiting");
    dashboard.assert_no_console_errors();
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn an_operator_pages_through_the_rows_of_a_table() {
    let address = free_address("127.0.0.1");
    let _convention = crate::tables::start(1, &["--http", &address], 3000);
    let dashboard = Dashboard { browser: Browser::start(), address };
    let browser = &dashboard.browser;
    dashboard.show("actors/probe.journal%2Fa");
    browser.wait_for_text("#rows tbody tr:last-child", r#""number":24,"#);
    browser.click("#rows .pager button:last-of-type");
    browser.wait_for_text("#rows tbody tr:first-child", r#""number":25,"#);
    browser.fill("#rows input", "2996");
    browser.wait_for_text("#rows tbody tr:first-child", r#""number":2997,"#);
    assert_eq!((browser.count("#rows tbody tr"), browser.count("#rows .pager button")), (3, 0));
    dashboard.assert_no_console_errors();
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn an_operator_finds_a_failing_task_in_the_overview_and_gives_it_up() {
    use crate::workflows::tasks::{Payments, start_orders};
    let address = free_address("127.0.0.1");
    let payments = Payments::start(0, 100);
    let convention = start_orders(1, &payments, &["--http", &address]);
    let h1 = &convention.agents[0];
    h1.ask("probe.order/<b>", "Pay", "{}");
    crate::harness::wait_for("the retries", || (h1.json(&["tasks"])[0]["attempts"].as_u64() > Some(3)).then_some(()));
    let dashboard = Dashboard { browser: Browser::start(), address };
    let browser = &dashboard.browser;
    dashboard.show("");
    browser.wait_for_text("#health", "probe.order/<b>");
    browser.click("#health a[href^='#/actors/']");
    browser.wait_for_text("#tasks", "the payment service is unavailable");
    browser.click("#tasks button:last-of-type");
    browser.click("dialog .danger");
    browser.wait_for_text("#outcome", "The task was cancelled.");
    browser.wait_for_text("#tasks", "No unfinished tasks");
    dashboard.assert_no_console_errors();
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn the_overview_names_every_staged_incident() {
    for stage in [crate::progress::incidents::stage_stuck_work, crate::progress::incidents::stage_losses] {
        let browser = Browser::start();
        stage(Box::new(move |address, cause| {
            // The overview has its own verdict about the state store.
            let cause = if cause == "UNAVAILABLE" { "saved states are at risk" } else { cause };
            browser.open(&format!("http://{address}/ui/#/"));
            browser.wait_until(cause, || browser.text("#health").to_lowercase().contains(&cause.to_lowercase()));
        }));
    }
}

fn find_an_actor_and_send_it_a_message(dashboard: &Dashboard, agent: &Agent) {
    let browser = &dashboard.browser;
    browser.click("#nav a[href='#/actors']");
    browser.wait_for_text("#actors", "probe.account/bob");
    browser.fill("input[name=search]", "/ann");
    browser.wait_until("one search result", || browser.count("#actors tbody tr") == 1);
    browser.click("#actors tbody a");
    browser.wait_for_text("h1", "probe.account/ann");
    browser.wait_for_text("#state", "cents");
    browser.wait_for_text("#state", "500");

    // Neither the amount nor the new balance can be represented as a JavaScript number.
    browser.click("#message option[value$=Pay]");
    browser.fill("#send input[name=cents]", "9007199254740993");
    // The input and its focus survive a refresh.
    agent.ask("probe.account/ann", "Pay", &json!({ "cents": 100 }).to_string());
    browser.wait_for_text("#state", "600");
    assert_eq!(browser.run("return document.activeElement.value", &[]), "9007199254740993");
    browser.click("#ask");
    browser.wait_for_text("#reply", "9007199254741593");
    browser.wait_for_text("#state", "9007199254741593");
    assert_eq!(agent.ask("probe.account/ann", "Balance", ""), 9_007_199_254_741_593_u64);
}

fn a_hostile_name_stays_text(dashboard: &Dashboard) {
    let browser = &dashboard.browser;
    dashboard.show("actors?search=script");
    browser.wait_for_text("#actors", HOSTILE_NAME);
    assert_eq!(browser.count("body script"), 0);
    browser.click("#actors tbody a");
    browser.wait_for_text("h1", HOSTILE_NAME);
    browser.wait_for_text("#state", "500");
    assert_eq!(browser.count("body script"), 0);

    browser.click("#stop");
    browser.wait_for_text("dialog", HOSTILE_NAME);
    browser.click("#confirm");
    browser.wait_for_text("#outcome", "accepted");
}

/// Checks that every page loads and fits a phone, and saves the screenshots if they are wanted.
fn visit_every_page(dashboard: &Dashboard) {
    let browser = &dashboard.browser;
    let folder = std::env::var_os("ODEON_SCREENSHOTS").map(PathBuf::from);
    let looks = [("narrow", "light", 390), ("dark", "dark", 1360), ("light", "light", 1360)];
    for (look, scheme, width) in looks.into_iter().filter(|(look, ..)| folder.is_some() || *look != "dark") {
        browser.prefer(scheme);
        for (name, route) in PAGES {
            browser.resize(width, 900);
            dashboard.show(route);
            assert!(!browser.text("main").contains("Loading failed"), "{name}: {}", browser.text("main"));
            let size =
                browser.run("const page = document.documentElement; return [page.scrollWidth, page.scrollHeight]", &[]);
            assert!(size[0].as_u64().expect("a width") <= width, "the page {name} is wider than {width} pixels");
            if let Some(folder) = &folder {
                fs::create_dir_all(folder).expect("the folder can be created");
                browser.resize(width, size[1].as_u64().expect("a height").min(4000));
                browser.screenshot(&folder.join(format!("{name}-{look}.png")));
            }
        }
    }
}

#[test]
#[ignore = "needs chromium and chromium-driver"]
fn an_agent_with_a_token_asks_for_a_login() {
    let address = free_address("127.0.0.1");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("token").display().to_string();
    let _convention = Convention::one(&["--http", &address, "--http-token-file", &file]);
    let token = fs::read_to_string(&file).expect("the agent has created the token");
    let dashboard = Dashboard { browser: Browser::start(), address };
    let browser = &dashboard.browser;

    dashboard.show("hosts");
    browser.fill("#token", "wrong");
    browser.click(".login button");
    browser.wait_for_text(".login", "did not accept this token");
    browser.fill("#token", token.trim());
    browser.click(".login button");
    browser.wait_for_text("#hosts", "h1");
    let errors = browser.console_errors();
    assert!(errors.iter().all(|error| error.contains("status of 401")), "{errors:?}");

    // The token survives a reload, but it is stored only for this tab.
    dashboard.show("");
    browser.wait_for_text("#connection", "Live from h1");
    assert_eq!(
        browser.run("return [document.cookie, localStorage.length, sessionStorage.length]", &[]),
        json!(["", 0, 1])
    );
    dashboard.assert_no_console_errors();
    browser.click("#logout");
    browser.wait_for_text("h1", "Log in");
    assert_eq!(browser.run("return sessionStorage.length", &[]), 0);
}
