// What every page can have: buttons that copy or save a text, choices that send their form, parts that stay current.

/**
 * Returns the elements of this type that match a selector.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} root
 * @returns {T[]}
 */
export const all = (selector, type, root = document) =>
  [...root.querySelectorAll(selector)].flatMap((element) => (element instanceof type ? [element] : []));

/**
 * Returns an element that the page must have.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} root
 * @returns {T}
 */
export const one = (selector, type, root = document) => {
  const [element] = all(selector, type, root);
  if (!element) throw new Error(`The page has no ${selector}.`);
  return element;
};

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/**
 * Shows a message at the top of the window, and has screen readers announce it.
 * @param {string} text
 */
export const say = (text, isProblem = false) => {
  const said = one("#said", HTMLElement);
  said.textContent = text.replaceAll("`", "");
  said.className = `notice ${isProblem ? "bad" : "good"}`;
  said.hidden = !text;
};

/** @param {string | undefined} id */
const textOf = (id = "") => {
  const from = one(`#${CSS.escape(id)}`, HTMLElement);
  return "value" in from ? String(from.value) : from.textContent;
};

for (const button of all("[data-copy]", HTMLElement)) {
  button.addEventListener("click", async () => {
    await navigator.clipboard.writeText(textOf(button.dataset.copy));
    const before = button.textContent;
    button.textContent = "Copied";
    setTimeout(() => { button.textContent = before; }, 1500);
  });
}

for (const button of all("[data-save]", HTMLElement)) {
  button.addEventListener("click", () => {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([textOf(button.dataset.save)], { type: "text/plain" }));
    link.download = button.dataset.name ?? "";
    link.click();
    URL.revokeObjectURL(link.href);
  });
}

for (const field of all("[data-sends]", HTMLElement)) {
  field.addEventListener("change", () => field.closest("form")?.requestSubmit());
}

// On a phone, filters would push the list out of view. Those that are in use stay open, so that nobody overlooks them.
if (matchMedia("(max-width: 45rem)").matches) {
  const query = new URLSearchParams(location.search);
  for (const filters of all("details.filters", HTMLDetailsElement)) {
    filters.open = all("[name]", Element, filters).some((field) => query.get(field.getAttribute("name") ?? ""));
  }
}

// On a phone, the style sheet stacks the cells of a row, so each cell needs the title of its column.
const labelCells = () => {
  for (const table of all("table:not(.events, .stacked):has(thead th:nth-child(3))", HTMLTableElement)) {
    const titles = all("thead th", HTMLElement, table).map((heading) => heading.textContent.trim());
    for (const row of table.querySelectorAll("tbody tr")) {
      [...row.children].forEach((cell, column) => {
        if (cell.hasAttribute("colspan")) return;
        cell.classList.toggle("blank", !cell.textContent.trim() && !cell.querySelector("input, meter, progress"));
        // The first cell names the row, unless it is only a number. Buttons name themselves.
        const isObvious = column === 0 ? !/^\d+( |$)/.test(cell.textContent) : titles[column] === "Actions";
        if (!isObvious) cell.setAttribute("data-label", titles[column] ?? "");
      });
    }
    table.classList.add("stacked");
  }
};
labelCells();
new MutationObserver(labelCells).observe(document.body, { childList: true, subtree: true });

// A new page begins at its top, or at an anchor that the form's address had. Its result may be elsewhere.
const showResult = () => {
  const found = location.search ? document.querySelector("form.card[role=search] ~ :is(.scroll, .grid)") : null;
  const last = all("[data-result]", HTMLElement).at(-1) ?? found;
  if (!last && !new URLSearchParams(location.search).has("result")) return;
  const result = document.querySelector("main [role=alert]") ?? last ?? document.querySelector("main [role=status]:not([hidden])");
  if (!(result instanceof HTMLElement)) return;
  const { top, height } = result.getBoundingClientRect();
  // A table's headings alone are no result.
  const beginning = (result.querySelector("tbody tr") ?? result).getBoundingClientRect();
  if (top >= 0 && beginning.top + Math.min(beginning.height, 150) <= innerHeight) return;
  if (!result.hasAttribute("tabindex")) result.tabIndex = -1;
  result.focus({ preventScroll: true });
  result.scrollIntoView({ block: height < innerHeight / 2 ? "center" : "start" });
};
// After Back or Reload, the browser returns to where its user was.
const [navigation] = performance.getEntriesByType("navigation");
if (navigation instanceof PerformanceNavigationTiming && navigation.type === "navigate") addEventListener("load", showResult);

// Choices have no pages, because a page would forget what is ticked on the others.
for (const field of all("[data-narrows]", HTMLInputElement)) {
  field.addEventListener("input", () => {
    for (const choice of all(".tick", HTMLElement, field.closest("fieldset") ?? document)) {
      const matches = choice.textContent.toLowerCase().includes(field.value.trim().toLowerCase());
      choice.hidden = !matches && !choice.querySelector(":checked");
    }
  });
}

// A double click must not create two of anything.
for (const form of all("form[method=post]:has([name=csrf], [name=init_token])", HTMLFormElement)) {
  let sent = -Infinity;
  form.addEventListener("submit", (event) => {
    if (event.defaultPrevented) return;
    if (event.timeStamp - sent < 500) event.preventDefault();
    sent = event.timeStamp;
  });
}

// The link that `strongroom dev` prints. Elsewhere than on this machine, a link must not sign anybody in unasked.
const [token] = all("#token", HTMLInputElement);
if (token && location.hash.startsWith("#token=")) {
  token.value = location.hash.slice("#token=".length);
  history.replaceState(null, "", location.pathname);
  if (["localhost", "127.0.0.1", "[::1]"].includes(location.hostname)) token.form?.requestSubmit();
}

/**
 * Fetches a page of this console without keeping the session alive. Returns null if the node redirects the browser.
 * @param {string} path
 */
export const fetchPage = async (path) => {
  const response = await fetch(path, { headers: { "x-console-background": "1" }, signal: AbortSignal.timeout(15_000) });
  return response.redirected ? null : new DOMParser().parseFromString(await response.text(), "text/html");
};

/**
 * Gives a part of the page its new content, and keeps the visitor's place in it: choice, focus and scroll position.
 * @param {HTMLElement} part
 * @param {HTMLElement} fresh
 */
const update = (part, fresh) => {
  if (part.innerHTML === fresh.innerHTML) return;
  const controls = () => all("a, button, [tabindex]", HTMLElement, part);
  const focused = controls().find((control) => control === document.activeElement)?.cloneNode();
  const offsets = all(".scroll", HTMLElement, part).map((table) => table.scrollLeft);
  const choice = part instanceof HTMLSelectElement ? part.value : "";
  part.replaceChildren(...fresh.childNodes);
  // If the chosen option is gone, no other takes its place.
  if (part instanceof HTMLSelectElement) part.value = choice;
  all(".scroll", HTMLElement, part).forEach((table, index) => { table.scrollLeft = offsets[index] ?? 0; });
  if (focused) controls().find((control) => control.cloneNode().isEqualNode(focused))?.focus({ preventScroll: true });
};

// The parts of a page that have an id and `data-live` stay current.
const REFRESH_MS = 5000;
const liveParts = all("[data-live]", HTMLElement);
let hasInput = false;
document.addEventListener("input", () => { hasInput = true; });
const refresh = async () => {
  try {
    if (document.hidden) return;
    const page = await fetchPage(location.pathname);
    if (page) {
      for (const part of liveParts) update(part, one(`#${part.id}`, HTMLElement, page));
      say("");
    } else if (hasInput) {
      // A reload would lose what the visitor has typed.
      say("What you see is out of date: your session has ended, or the cluster is unavailable.", true);
    } else {
      location.reload();
    }
  } catch {
    say("This node does not respond. What you see is out of date.", true);
  } finally {
    setTimeout(refresh, REFRESH_MS);
  }
};
if (liveParts.length > 0) setTimeout(refresh, REFRESH_MS);
