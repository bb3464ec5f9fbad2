// What every page can have: buttons that copy or save a text, choices that send their form, parts that stay current.

const textOf = (id) => {
  const from = document.getElementById(id);
  return "value" in from ? from.value : from.textContent;
};

// Says something to people who do not see the page, too.
export const say = (text, isProblem = false) => {
  const said = document.getElementById("said");
  said.textContent = text.replaceAll("`", "");
  said.className = `notice ${isProblem ? "bad" : "good"}`;
  said.hidden = !text;
};

for (const button of document.querySelectorAll("[data-copy]")) {
  button.addEventListener("click", async () => {
    await navigator.clipboard.writeText(textOf(button.dataset.copy));
    const before = button.textContent;
    button.textContent = "Copied";
    setTimeout(() => { button.textContent = before; }, 1500);
  });
}

for (const button of document.querySelectorAll("[data-save]")) {
  button.addEventListener("click", () => {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([textOf(button.dataset.save)], { type: "text/plain" }));
    link.download = button.dataset.name;
    link.click();
    URL.revokeObjectURL(link.href);
  });
}

for (const field of document.querySelectorAll("[data-sends]")) {
  field.addEventListener("change", () => field.form.requestSubmit());
}

// On a phone, filters would push the list out of view. Those that are in use stay open, so that nobody overlooks them.
if (matchMedia("(max-width: 45rem)").matches) {
  const query = new URLSearchParams(location.search);
  for (const filters of document.querySelectorAll("details.filters")) {
    filters.open = [...filters.querySelectorAll("[name]")].some((field) => query.get(field.name));
  }
}

// Choices have no pages, because a page would forget what is ticked on the others.
for (const field of document.querySelectorAll("[data-narrows]")) {
  field.addEventListener("input", () => {
    for (const choice of field.closest("fieldset").querySelectorAll(".tick")) {
      const matches = choice.textContent.toLowerCase().includes(field.value.trim().toLowerCase());
      choice.hidden = !matches && !choice.control.checked;
    }
  });
}

// A double click must not create two of anything.
for (const form of document.querySelectorAll("form[method=post]:has([name=csrf], [name=init_token])")) {
  let sent = -Infinity;
  form.addEventListener("submit", (event) => {
    if (event.defaultPrevented) return;
    if (event.timeStamp - sent < 500) event.preventDefault();
    sent = event.timeStamp;
  });
}

// The link that `strongroom dev` prints. Elsewhere than on this machine, a link must not sign anybody in unasked.
const token = document.querySelector("input#token");
if (token && location.hash.startsWith("#token=")) {
  token.value = location.hash.slice("#token=".length);
  history.replaceState(null, "", location.pathname);
  if (["localhost", "127.0.0.1", "[::1]"].includes(location.hostname)) token.form.requestSubmit();
}

// The overview and the state of the cluster stay current, without keeping the session alive.
const refresh = async (live) => {
  try {
    if (document.hidden) return;
    const response = await fetch(location.pathname, { headers: { "x-console-background": "1" } });
    if (response.redirected) return location.reload();
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html").getElementById("live");
    const isInUse = live.contains(document.activeElement) && document.activeElement.matches(":focus-visible");
    if (!isInUse) live.replaceChildren(...fresh.childNodes);
    say("");
  } catch {
    say("This node does not respond. What you see is out of date.", true);
  } finally {
    setTimeout(refresh, 5000, live);
  }
};
const live = document.getElementById("live");
if (live) setTimeout(refresh, 5000, live);
