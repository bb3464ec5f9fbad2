// The audit log: follows new events, and checks that an event is in the log.

import { all, messageOf, one, say } from "./console.js";

const EVERY_MS = 2000;
const ROWS_MAX = 200;
const TIMEOUT_MS = 5000;

/** @typedef {{sequence: string, committed_ms: string, record: string, path: string[], tree_size: string}} Proof */

const [follow] = all("#follow", HTMLInputElement);
let timer = 0;
/** @param {HTMLTableElement} table */
const fetchRows = async (table) => {
  const query = new URLSearchParams(table.dataset.query);
  query.set("from", table.dataset.from ?? "");
  const answer = await fetch(`/console/audit/rows?${query}`, { headers: { "x-console-background": "1" } });
  // The session has ended.
  if (answer.redirected) { location.reload(); return; }
  if (!answer.ok) throw new Error("The node gives no events at present.");
  table.dataset.from = answer.headers.get("x-next-sequence") ?? table.dataset.from;
  const rows = new DOMParser().parseFromString(`<table><tbody>${await answer.text()}</tbody></table>`, "text/html");
  const fresh = [...rows.querySelectorAll("tr:has(a)")];
  for (const row of fresh) row.classList.add("fresh");
  const body = table.tBodies[0];
  body.prepend(...fresh);
  while (body.rows.length > ROWS_MAX) body.deleteRow(-1);
};
follow?.addEventListener("change", () => {
  const table = one("#events", HTMLTableElement);
  clearTimeout(timer);
  const next = async () => {
    try {
      await fetchRows(table);
      say("");
    } catch (error) {
      say(messageOf(error), true);
    }
    if (follow.checked) timer = setTimeout(next, EVERY_MS);
  };
  if (follow.checked) next();
});

/** @param {string} hex */
const bytesOf = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
/** @param {Uint8Array} bytes */
const hexOf = (bytes) => [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
/** @param {Uint8Array[]} parts */
const sha256 = async (...parts) =>
  new Uint8Array(await crypto.subtle.digest("SHA-256", Uint8Array.from(parts.flatMap((part) => [...part]))));
/** @param {string} text */
const number64 = (text) => {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(text));
  return bytes;
};

/**
 * The root to which an audit path leads (RFC 9162, 2.1.3.2); null if the path has the wrong length.
 * @param {Proof} proof
 */
const rootOf = async (proof) => {
  let hash = await sha256(
    Uint8Array.of(0), number64(proof.sequence), number64(proof.committed_ms), bytesOf(proof.record));
  let node = BigInt(proof.sequence);
  let last = BigInt(proof.tree_size) - 1n;
  for (const text of proof.path) {
    const sibling = bytesOf(text);
    if (last === 0n) return null;
    if ((node & 1n) === 1n || node === last) {
      hash = await sha256(Uint8Array.of(1), sibling, hash);
      while ((node & 1n) === 0n && node !== 0n) { node >>= 1n; last >>= 1n; }
    } else {
      hash = await sha256(Uint8Array.of(1), hash, sibling);
    }
    node >>= 1n;
    last >>= 1n;
  }
  return last === 0n ? hexOf(hash) : null;
};

/**
 * What the record itself says (layout: crate `audit`, module `leaf`).
 * @param {Proof} proof
 */
const read = (proof) => {
  const bytes = bytesOf(proof.record);
  const view = new DataView(bytes.buffer);
  /** @param {number} at */
  const id = (at) => {
    const hex = hexOf(bytes.slice(at, at + 16));
    return /^0+$/.test(hex) ? "" : hex;
  };
  return {
    outcome: bytes[4] === 1 ? "success" : "refused",
    attempt: id(8),
    principal: id(24),
    key: id(40),
    version: String(view.getUint32(56)),
    node: String(view.getBigUint64(60)),
  };
};

const VERDICTS = { good: "agrees", bad: "does not agree", warn: "not checked" };
/** @typedef {[keyof typeof VERDICTS, string]} Result */

/**
 * Fetches JSON. Any failure becomes an error with the message `problem`.
 * @param {string} url
 * @param {RequestCredentials} credentials
 * @param {string} problem
 */
const fetchJson = async (url, credentials, problem) => {
  try {
    const response = await fetch(url, { credentials, cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) return await response.json();
  } catch {
    // Browsers don't say why a request has failed.
  }
  throw new Error(problem);
};

/**
 * Fetches the proof of an event for a log of this size. 0 means the present size.
 * @param {string | undefined} sequence
 * @param {number} size
 * @returns {Promise<Proof>}
 */
const fetchProof = (sequence, size) => fetchJson(
  `/console/audit/${sequence}/proof?size=${size}`, "same-origin",
  "the cluster gives no proof at present. Reload the page, and try again");

/**
 * Whether the page shows what the record says.
 * @param {DOMStringMap} event
 * @param {Proof} proof
 */
const isShown = (event, proof) => proof.sequence === event.sequence
  && Object.entries(read(proof)).every(([name, value]) => event[name]?.replace(/^mrk-|-/g, "") === value);

/**
 * @param {DOMStringMap} event
 * @returns {Promise<Result>}
 */
const checkPage = async (event) =>
  [isShown(event, await fetchProof(event.sequence, 0)) ? "good" : "bad", "What this page shows is what the record says."];

/**
 * Compares the root of a node's log with the one to which the record leads. Throws if they can't be compared.
 * @param {DOMStringMap} event
 * @param {DOMStringMap} node
 * @returns {Promise<Result>}
 */
const checkNode = async (event, node) => {
  if (!("this" in node) && !node.rootOf) throw new Error("it was down when this page was loaded");
  const base = "this" in node ? "" : `https://${node.rootOf}`;
  const status = await fetchJson(`${base}/console/node`, "omit", "it is down, or this browser can't reach or trust it");
  if (status.message) throw new Error(status.message.replace(/\.$/, ""));
  if (status.audit_size <= Number(event.sequence)) throw new Error("its log does not reach this event yet");
  // The proof must be of the record that the page shows, whatever was sent for the other checks.
  const proof = await fetchProof(event.sequence, status.audit_size);
  const isInLog = isShown(event, proof) && (await rootOf(proof)) === status.audit_root;
  const log = `its log of ${status.audit_size} events, root ${status.audit_root.slice(0, 16)}…`;
  return isInLog ? ["good", `${node.name}: the record is in ${log}`] : ["bad", `${node.name}: the record is not in ${log}`];
};

/**
 * Shows a check's result. A check that fails to run says nothing about the log.
 * @param {string | undefined} subject
 * @param {Promise<Result>} check
 */
const resultItem = async (subject, check) => {
  const [tone, text] = await check.catch((error) => /** @type {Result} */ (["warn", `${subject}: ${messageOf(error)}.`]));
  const badge = Object.assign(document.createElement("span"), { className: `badge ${tone}`, textContent: VERDICTS[tone] });
  const item = document.createElement("li");
  item.append(badge, ` ${text}`);
  return item;
};

const [button] = all("#check", HTMLButtonElement);
button?.addEventListener("click", async () => {
  const results = one("#results", HTMLElement);
  const nodes = all("[data-root-of]", HTMLElement).map((node) => node.dataset);
  results.replaceChildren();
  button.disabled = true;
  // All checks run at once, so that a node that hangs delays the others by one timeout at most.
  const items = [
    resultItem("This page", checkPage(button.dataset)),
    ...nodes.map((node) => resultItem(node.name, checkNode(button.dataset, node))),
  ];
  for (const item of items) results.append(await item);
  button.disabled = false;
  button.focus();
});
