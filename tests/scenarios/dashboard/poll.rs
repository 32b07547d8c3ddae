//! The web page of the poll example.

use super::browser::Browser;
use crate::{
    harness::{executable, http},
    poll_service::poll_on_three,
};
use std::{path::Path, process::Command};

#[test]
#[ignore = "needs chromium and chromedriver"]
fn a_vote_on_one_host_changes_the_chart_in_a_page_of_another() {
    let (_convention, hosts) = poll_on_three("");
    let survey = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/examples/poll/data/anes96.csv");
    let url = format!("http://{}", hosts[0]);
    let replayed = Command::new(executable("poll")).args(["replay", survey, "--polls", "6", "--url", &url]).output();
    assert!(replayed.as_ref().is_ok_and(|output| output.status.success()), "{replayed:?}");
    let voter = Browser::start();
    let viewer = Browser::start();
    for (browser, host) in [(&voter, &hosts[1]), (&viewer, &hosts[2])] {
        browser.open(&format!("http://{host}/"));
        browser.wait_for_text("#overall", "393");
    }
    // Only a published change may update the page, and not its periodic refresh.
    viewer.run("for (let id = setInterval(() => {}); id > 0; id--) clearInterval(id)", &[]);
    for (number, (answer, region)) in
        [("1", "West"), ("0", "West"), ("0", "South"), ("1", "Midwest")].into_iter().enumerate()
    {
        voter.click(&format!("input[name=answer][value='{answer}']"));
        voter.click(&format!("select[name=region] option[value={region}]"));
        voter.click("#vote button:enabled");
        viewer.wait_for_text("#total", &format!("{} responses", 945 + number));
        viewer.wait_for_text("[data-demographic=region]", region);
    }
    assert!(viewer.text("#overall").contains("395"), "{}", viewer.text("#overall"));
    assert_eq!(viewer.count("[data-demographic=region] .bar span"), 4);
    if let Some(folder) = std::env::var_os("ODEON_SCREENSHOTS") {
        viewer.resize(1280, 960);
        viewer.screenshot(&Path::new(&folder).join("poll.png"));
    }
    let hostile = r#"{"question": "vote", "answer": "<img src=x>", "respondent": {"__proto__": "<img src=y>"}}"#;
    assert_eq!(http(&hosts[0], "POST /response", hostile).0, 201);
    viewer.wait_for_text("#breakdowns", "<img src=y>");
    assert_eq!((viewer.count("img"), viewer.console_errors()), (0, Vec::new()));
}
