//! A small WebDriver client that drives a headless Chromium through `chromedriver`.

use crate::harness::{PATIENCE, free_address, http_client::Request, wait_for};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use std::{
    fs, io,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
    time::Instant,
};
use tempfile::TempDir;

/// The key under which WebDriver returns the id of an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// One browser with one tab. Dropping it kills the driver and the browser.
#[derive(Debug)]
pub(super) struct Browser {
    driver: Child,
    address: String,
    session: String,
    /// Holds the profile and the temporary files.
    folder: TempDir,
}

impl Browser {
    /// Starts the driver and the browser.
    pub(super) fn start() -> Self {
        let address = free_address("127.0.0.1");
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (_, port) = address.rsplit_once(':').expect("the address has a port");
        // The browser inherits the new process group, so one signal reaches both and no other process.
        let driver = Command::new("chromedriver")
            .arg(format!("--port={port}"))
            .env("TMPDIR", folder.path())
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("chromedriver starts. Install the packages chromium and chromium-driver");
        let mut browser = Self { driver, address, session: String::new(), folder };
        wait_for("chromedriver to listen", || browser.request("GET", "/status", "").ok());
        let profile = format!("--user-data-dir={}", browser.folder.path().join("profile").display());
        let args = [
            "--headless=new",
            // The sandbox does not start as root or in most containers. The browser loads only the agent's pages.
            "--no-sandbox",
            "--no-proxy-server",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--hide-scrollbars",
            "--window-size=1360,900",
            profile.as_str(),
        ];
        let wanted = json!({ "goog:chromeOptions": { "args": args }, "goog:loggingPrefs": { "browser": "ALL" } });
        let body = json!({ "capabilities": { "alwaysMatch": wanted } }).to_string();
        let created = browser.request("POST", "/session", &body).expect("the browser starts");
        created["sessionId"].as_str().expect("a session id").clone_into(&mut browser.session);
        browser
    }

    /// Sends one request to the driver, and returns the `value` of its response.
    fn request(&self, method: &str, path: &str, body: &str) -> io::Result<Value> {
        let line = format!("{method} {path} HTTP/1.1");
        let headers = "content-type: application/json\r\n";
        let response = Request { line: &line, headers, body, timeout: Some(PATIENCE * 2) }.send(&self.address)?;
        let mut response: Value = serde_json::from_str(&response.body)?;
        let value = response["value"].take();
        if value.get("error").is_some() { Err(io::Error::other(value["message"].to_string())) } else { Ok(value) }
    }

    fn try_command(&self, path: &str, body: &Value) -> io::Result<Value> {
        self.request("POST", &format!("/session/{}/{path}", self.session), &body.to_string())
    }

    #[track_caller]
    fn command(&self, path: &str, body: &Value) -> Value {
        match self.try_command(path, body) {
            Ok(value) => value,
            Err(error) => panic!("the WebDriver command {path} failed: {error}"),
        }
    }

    /// Runs a command of the Chrome DevTools Protocol.
    #[track_caller]
    fn devtools(&self, name: &str, parameters: &Value) -> Value {
        self.command("goog/cdp/execute", &json!({ "cmd": name, "params": parameters }))
    }

    /// Loads a URL.
    #[track_caller]
    pub(super) fn open(&self, url: &str) {
        self.command("url", &json!({ "url": url }));
    }

    /// Runs the body of a JavaScript function in the page, and returns its result.
    #[track_caller]
    pub(super) fn run(&self, script: &str, args: &[&str]) -> Value {
        self.command("execute/sync", &json!({ "script": script, "args": args }))
    }

    /// Returns the number of elements that match a CSS selector.
    #[track_caller]
    pub(super) fn count(&self, selector: &str) -> u64 {
        self.run("return document.querySelectorAll(arguments[0]).length", &[selector]).as_u64().expect("a number")
    }

    /// Returns the text of the first element that matches, or an empty string.
    #[track_caller]
    pub(super) fn text(&self, selector: &str) -> String {
        let text = self.run("return document.querySelector(arguments[0])?.innerText ?? ''", &[selector]);
        text.as_str().expect("a string").to_owned()
    }

    /// Waits until `condition` holds. On a timeout, it panics with the text of the page.
    #[track_caller]
    pub(super) fn wait_until(&self, what: &str, condition: impl Fn() -> bool) {
        // This deadline expires before that of `wait_for`, whose message would not show the page.
        let deadline = Instant::now() + PATIENCE;
        wait_for(what, || {
            let holds = condition();
            assert!(holds || Instant::now() < deadline, "timed out waiting for {what}:\n{}", self.text("body"));
            holds.then_some(())
        });
    }

    /// Waits until the first element that matches contains `text`.
    #[track_caller]
    pub(super) fn wait_for_text(&self, selector: &str, text: &str) {
        self.wait_until(&format!("{text:?} in {selector}"), || self.text(selector).contains(text));
    }

    /// Sends a command to an element. It retries until the element exists and accepts the command.
    #[track_caller]
    fn act(&self, selector: &str, action: &str, body: &Value) {
        let attempt = || {
            let found = self.try_command("element", &json!({ "using": "css selector", "value": selector }))?;
            self.try_command(&format!("element/{}/{action}", found[ELEMENT].as_str().unwrap_or_default()), body)
        };
        self.wait_until(&format!("{selector} to accept `{action}`"), || attempt().is_ok());
    }

    /// Clicks an element.
    #[track_caller]
    pub(super) fn click(&self, selector: &str) {
        self.act(selector, "click", &json!({}));
    }

    /// Replaces the content of an input by typing.
    #[track_caller]
    pub(super) fn fill(&self, selector: &str, text: &str) {
        self.act(selector, "clear", &json!({}));
        self.act(selector, "value", &json!({ "text": text }));
    }

    /// Returns the errors in the console since the last call. They include failed requests and CSP violations.
    #[track_caller]
    pub(super) fn console_errors(&self) -> Vec<String> {
        let log = self.command("se/log", &json!({ "type": "browser" }));
        let errors = log.as_array().expect("a list").iter().filter(|entry| entry["level"] == "SEVERE");
        errors.map(|entry| entry["message"].to_string()).collect()
    }

    /// Sets the size of the viewport in CSS pixels.
    pub(super) fn resize(&self, width: u64, height: u64) {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &metrics);
    }

    /// Sets the system's color scheme to `light` or `dark`.
    pub(super) fn prefer(&self, scheme: &str) {
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.devtools("Emulation.setEmulatedMedia", &features);
    }

    /// Saves the viewport as a PNG file.
    pub(super) fn screenshot(&self, file: &Path) {
        let image = self.devtools("Page.captureScreenshot", &json!({}));
        fs::write(file, decode_base64(image["data"].as_str().expect("an image"))).expect("the file can be written");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Errors are ignored, because the processes may have exited already.
        let _ = self.request("DELETE", &format!("/session/{}", self.session), "");
        let _ = kill_process_group(Pid::from_child(&self.driver), Signal::KILL);
        let _ = self.driver.wait();
    }
}

fn decode_base64(text: &str) -> Vec<u8> {
    const ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut bytes = Vec::new();
    let mut buffer = 0_usize;
    let mut bits = 0_u32;
    for digit in text.bytes().filter_map(|letter| ALPHABET.iter().position(|known| *known == letter)) {
        buffer = (buffer << 6) | digit;
        bits += 6;
        if bits >= 8 {
            bits -= 8;
            bytes.push((buffer >> bits).to_le_bytes()[0]);
        }
    }
    bytes
}
