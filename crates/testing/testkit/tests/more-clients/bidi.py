"""Drives Firefox by WebDriver BiDi, with the events of a mouse and a keyboard."""

import itertools
import json
from pathlib import Path

from sandbox import PATIENCE_SECONDS, sh, start, until
from websockets.sync.client import connect

# BiDi itself reports neither a violation of the content policy nor a file that was not loaded.
WATCH = """() => {
  addEventListener("securitypolicyviolation", (it) => console.error(`violates ${it.effectiveDirective}: ${it.blockedURI}`));
  addEventListener("error", ({ target }) => target.tagName && console.error(`not loaded: ${target.outerHTML}`), true);
}"""


class Firefox:
    """One tab. `problems` collects the errors and warnings of its pages."""

    def __init__(self):
        self.ids, self.problems = itertools.count(), []

    def launch(self, ca):
        """Starts it with a new profile, which trusts this CA."""
        sh(f"mkdir profile; certutil -d sql:profile -N --empty-password; certutil -d sql:profile -A -n strongroom -t C,, -i {ca}")
        start("firefox", "firefox --headless --profile profile --remote-debugging-port 9222")
        until("Firefox listens", lambda: "WebDriver BiDi listening" in Path("firefox.log").read_text(), PATIENCE_SECONDS)
        self.socket = connect("ws://127.0.0.1:9222/session", open_timeout=PATIENCE_SECONDS, ping_interval=None, legacy=True)
        print("Firefox", self.call("session.new", capabilities={})["capabilities"]["browserVersion"])
        self.tab = self.call("browsingContext.create", type="tab")["context"]
        self.call("session.subscribe", events=["log.entryAdded"], contexts=[self.tab])
        self.call("script.addPreloadScript", functionDeclaration=WATCH, contexts=[self.tab])

    def call(self, method, **parameters):
        number = next(self.ids)
        self.socket.send(json.dumps({"id": number, "method": method, "params": parameters}))
        while (message := json.loads(self.socket.recv(PATIENCE_SECONDS))).get("id") != number:
            if message["type"] == "event" and message["params"]["level"] in ("error", "warn"):
                self.problems.append(message["params"]["text"])
        assert message["type"] == "success", f"{method}: {message['error']}: {message['message']}"
        return message["result"]

    def evaluate(self, script):
        answer = self.call("script.evaluate", expression=script, target={"context": self.tab}, awaitPromise=True)
        assert answer["type"] == "success", answer["exceptionDetails"]["text"]
        return answer["result"]

    def visit(self, url):
        self.evaluate("document.isLeft = true")
        self.call("browsingContext.navigate", context=self.tab, url=url, wait="none")

    def find(self, selector, text=""):
        """Waits until the page is loaded and shows such an element, with this text in it."""
        script = f"""{{
          const found = [...document.querySelectorAll({json.dumps(selector)})]
            .find((it) => it.checkVisibility() && it.innerText.includes({json.dumps(text)}));
          if (!found || document.isLeft || document.readyState !== "complete") throw new Error(`${{location}}: ${{document.body.innerText}}`);
          found.scrollIntoView({{ block: "center" }});
          found;
        }}"""
        return {"sharedId": until(f"{selector} {text}", lambda: self.evaluate(script), PATIENCE_SECONDS)["sharedId"]}

    def act(self, device, actions):
        self.call("input.performActions", context=self.tab, actions=[{"type": device, "id": device, "actions": actions}])

    def click(self, selector, text="", leaves=False):
        move = {"type": "pointerMove", "x": 0, "y": 0, "origin": {"type": "element", "element": self.find(selector, text)}}
        if leaves:
            self.evaluate("document.isLeft = true")
        self.act("pointer", [move, {"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}])

    def follow(self, text, selector="main a, main button"):
        """Clicks on a link or button, and waits for the next page."""
        self.click(selector, text, leaves=True)
        self.find("h1")

    def type(self, selector, text):
        self.click(selector)
        self.act("key", [{"type": kind, "value": it} for it in text for kind in ("keyDown", "keyUp")])

    def choose_file(self, selector, path):
        self.call("input.setFiles", context=self.tab, element=self.find(selector), files=[str(path.resolve())])
