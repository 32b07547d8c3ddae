"""A headless Chromium, driven through WebDriver."""

import base64
import contextlib

import httpx

from hosts import ROOT, free_port, is_listening, running, until

ENTER = "\ue007"
ARGUMENTS = [
    "--headless",
    "--no-sandbox",
    "--disable-dev-shm-usage",
    "--window-size=900,900",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.*",
]


class Browser:
    def __init__(self, client, address):
        self._client, self._address = client, address
        options = {"alwaysMatch": {"goog:chromeOptions": {"args": ARGUMENTS}}}
        self._address += "/" + self.call("POST", "", capabilities=options)["sessionId"]

    def call(self, method, path, **body):
        response = self._client.request(method, self._address + path, json=body if method == "POST" else None)
        assert response.is_success, response.text
        return response.json()["value"]

    def open(self, url):
        self.call("POST", "/url", url=url)

    def texts(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].map(element => element.textContent)"
        return self.call("POST", "/execute/sync", script=script, args=[selector])

    def type(self, selector, text):
        [element] = self.call("POST", "/element", using="css selector", value=selector).values()
        self.call("POST", f"/element/{element}/value", text=text)

    def screenshot(self, name):
        (folder := ROOT / "target/screenshots").mkdir(parents=True, exist_ok=True)
        (folder / f"{name}.png").write_bytes(base64.b64decode(self.call("GET", "/screenshot")))


@contextlib.contextmanager
def chromium():
    port = free_port()
    with running("chromedriver", f"--port={port}"), httpx.Client(timeout=60, trust_env=False) as client:
        until(lambda: is_listening(port))
        browser = Browser(client, f"http://127.0.0.1:{port}/session")
        try:
            yield browser
        finally:
            browser.call("DELETE", "")
