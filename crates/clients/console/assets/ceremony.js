// The ceremony: shows the state of every node, and gives a typed share to each of them.
//
// The share goes from here to each node over its own connection. It is taken out of the field before anything else
// happens, is never shown or stored, and no reference to it is left once the nodes have answered.

import { all, fetchPage, one, say } from "./console.js";

const EVERY_MS = 2000;
const STATUS_TIMEOUT_MS = 4000;
const SHARE_TIMEOUT_MS = 30_000;

/**
 * A node's response: its status, or else the `message` of an error.
 * @typedef {{state: string, tone: string, role: string, progress: number, threshold: number, waiting_for: string,
 *   message?: string}} NodeStatus
 */

const list = one("#nodes", HTMLElement);
/** @param {ParentNode} root */
const cardsOf = (root) => all("[data-node]", HTMLElement, root);
/** @param {HTMLElement} card */
const isThisNode = (card) => "this" in card.dataset;
/**
 * @param {HTMLElement} card
 * @param {string} name
 */
const part = (card, name) => one(`.${name}`, HTMLElement, card);

// The query keeps the browser from using a cached copy, which would have the policy of its time.
const startWorker = () => new Worker(new URL(`ceremony-worker.js?${crypto.randomUUID()}`, import.meta.url));
let worker = startWorker();

/**
 * Sends a request to a node. Returns null if there is no response.
 * @param {HTMLElement} card
 * @param {{path: string, timeoutMs: number, body?: string}} request
 * @returns {Promise<NodeStatus | null>}
 */
const ask = (card, { path, timeoutMs, body }) => new Promise((resolve) => {
  if (!isThisNode(card) && !card.dataset.address) return resolve(null);
  const url = (isThisNode(card) ? location.origin : `https://${card.dataset.address}`) + path;
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = ({ data }) => resolve(data);
  worker.postMessage({ url, body, timeoutMs }, [port2]);
  // A worker that could not be loaded never responds.
  setTimeout(resolve, timeoutMs + 1000, null);
});

// The state of each node as this node sees it, by id. It stands in if the browser gets no response.
const reportedStates = new Map(cardsOf(list).map((card) => [card.dataset.node, card.dataset.state]));

// Adds the nodes that have joined or started, and removes those that have left.
const updateMembers = async () => {
  const page = await fetchPage("/console/ceremony").catch(() => null);
  const fresh = page?.getElementById("nodes");
  if (!fresh) return reportedStates.clear();
  // Somebody else has initialised the cluster, so the page needs other forms.
  if (fresh.dataset.initialised !== list.dataset.initialised) return location.replace("/console/ceremony");
  const shown = cardsOf(list);
  const cards = cardsOf(fresh).map((card) => {
    const { node, address, state } = card.dataset;
    reportedStates.set(node, state);
    // This node forgets the others' addresses when it restarts.
    return shown.find(({ dataset }) => dataset.node === node && (!address || dataset.address === address)) ?? card;
  });
  if (cards.length === shown.length && cards.every((card, index) => card === shown[index])) return;
  list.replaceChildren(...cards);
  // The earlier worker finishes its requests, which may carry a share.
  setTimeout(worker.terminate.bind(worker), SHARE_TIMEOUT_MS);
  worker = startWorker();
};

/**
 * @param {HTMLElement} card
 * @param {NodeStatus | null} status
 */
const show = (card, status) => {
  const isDown = reportedStates.get(card.dataset.node) === "Down";
  const badge = part(card, "badge");
  badge.textContent = status?.state ?? (isDown ? "Down" : "This browser gets no answer");
  badge.className = `badge ${status?.tone ?? "bad"}`;
  card.dataset.state = status?.state ?? (isDown ? "Down" : "");
  const isSealed = status?.state === "Sealed";
  const progress = one("progress", HTMLProgressElement, card);
  Object.assign(progress, { hidden: !isSealed, max: status?.threshold || 1, value: status?.progress ?? 0 });
  part(card, "role").textContent = status && status.state !== "Uninitialised" ? status.role : "";
  const waiting = status?.waiting_for ? `, waiting for ${status.waiting_for}` : "";
  part(card, "given").textContent = isSealed ? `${status.progress} of ${status.threshold} shares${waiting}` : "";
  for (const hint of all(".trust", HTMLElement, card)) hint.hidden = Boolean(status) || isDown || isThisNode(card);
};

// Whether this node was seen waiting for shares, so that its unsealing is news.
let wasSealed = false;

/**
 * Shows a node's present state, and returns it. It is empty if the node may be up, but does not respond to the browser.
 * @param {HTMLElement} card
 */
const look = async (card) => {
  if (isThisNode(card)) wasSealed ||= ["Sealed", "Verifying"].includes(card.dataset.state ?? "");
  const status = await ask(card, { path: "/console/node", timeoutMs: STATUS_TIMEOUT_MS });
  show(card, status?.message ? null : status);
  if (isThisNode(card)) one("#done", HTMLElement).hidden = !(wasSealed && card.dataset.state === "Unsealed");
  return card.dataset.state;
};

const watch = async () => {
  await Promise.all(cardsOf(list).map(look));
  setTimeout(() => updateMembers().then(watch), EVERY_MS);
};
watch();

/**
 * Gives a share to a node if that is sealed, and returns what came of it.
 * @param {HTMLElement} card
 * @param {string} body
 */
const give = async (card, body) => {
  const said = part(card, "said");
  said.textContent = "";
  const state = await look(card);
  if (state !== "Sealed") {
    const isMissed = !["Unsealed", "Verifying"].includes(state || (reportedStates.get(card.dataset.node) ?? ""));
    if (isMissed) said.textContent = "did not get the last share";
    return isMissed ? "missed" : "not needed";
  }
  const status = await ask(card, { path: "/console/share", timeoutMs: SHARE_TIMEOUT_MS, body });
  if (!status || status.message) {
    said.textContent = status?.message?.replaceAll("`", "") ?? "this browser gets no answer";
    return "refused";
  }
  show(card, status);
  said.textContent = "took the share";
  return "taken";
};

const [form] = all("#share-form", HTMLFormElement);
form?.addEventListener("submit", async (event) => {
  event.preventDefault();
  const field = one("[name=share]", HTMLInputElement, form);
  const body = JSON.stringify({ share: field.value });
  field.value = "";
  const button = one("button", HTMLButtonElement, form);
  button.disabled = true;
  say("");
  // A node may have started a moment ago.
  await updateMembers();
  const outcomes = await Promise.all(cardsOf(list).map((card) => give(card, body)));
  button.disabled = false;
  const [taken, refused, missed] =
    ["taken", "refused", "missed"].map((kind) => outcomes.filter((outcome) => outcome === kind).length);
  const sealed = taken + refused;
  const result = sealed ? `${taken} of ${sealed} sealed nodes took the share.` : "No node that this browser reaches needs a share.";
  const others = missed === 1 ? "1 node" : `${missed} nodes`;
  const rest = missed ? ` ${others} did not get it: enter it again when the page shows "Sealed" there.` : "";
  say(result + rest, taken === 0 || refused + missed > 0);
  field.focus();
});
