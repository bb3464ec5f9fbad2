// Sends the ceremony page's requests to the nodes.
//
// A page may connect only to the nodes that were known when it was loaded. A worker gets a content security policy of
// its own, so a new one also reaches the nodes that have started since, and the page needs no reload.

addEventListener("message", async ({ data: { url, body, timeoutMs }, ports: [port] }) => {
  const post = body === undefined ? {} : { method: "POST", headers: { "content-type": "application/json" }, body };
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const response = await fetch(url, { credentials: "omit", cache: "no-store", signal, ...post });
    port.postMessage(await response.json());
  } catch {
    port.postMessage(null);
  }
});
