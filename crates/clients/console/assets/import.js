// Encrypts key material before it leaves the browser: RSA_AES_KEY_WRAP_SHA_256, which is RSA-OAEP over a new AES key,
// and that AES key over the material (RFC 5649).

import { all, messageOf, one, say } from "./console.js";

const MATERIAL_MAX = 16 * 1024;
/** @param {string} base64 */
const bytesOf = (base64) => Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
/** @param {Uint8Array} bytes */
const base64Of = (bytes) => btoa(String.fromCharCode(...bytes));

/**
 * One block of AES: CBC with an initial vector of zeros.
 * @param {CryptoKey} key
 * @param {BufferSource} bytes
 */
const block = async (key, bytes) => {
  const done = await crypto.subtle.encrypt({ name: "AES-CBC", iv: new Uint8Array(16) }, key, bytes);
  return new Uint8Array(done).slice(0, 16);
};

/**
 * @param {CryptoKey} key
 * @param {Uint8Array} material
 */
const wrapWithAes = async (key, material) => {
  const parts = Math.ceil(material.length / 8);
  const padded = new Uint8Array(8 + parts * 8);
  padded.set([0xa6, 0x59, 0x59, 0xa6]);
  new DataView(padded.buffer).setUint32(4, material.length);
  padded.set(material, 8);
  if (parts === 1) return block(key, padded);
  for (let round = 0; round < 6; round += 1) {
    for (let part = 1; part <= parts; part += 1) {
      const input = new Uint8Array(16);
      input.set(padded.subarray(0, 8));
      input.set(padded.subarray(part * 8, part * 8 + 8), 8);
      const output = await block(key, input);
      const step = parts * round + part;
      for (let byte = 0; byte < 4; byte += 1) output[7 - byte] ^= (step >>> (8 * byte)) & 0xff;
      padded.set(output.subarray(0, 8));
      padded.set(output.subarray(8), part * 8);
    }
  }
  return padded;
};

/**
 * A private key in PEM as its bytes; everything else as it is.
 * @param {Uint8Array} bytes
 */
const materialOf = (bytes) => {
  const text = new TextDecoder("latin1").decode(bytes);
  const found = text.match(/-----BEGIN PRIVATE KEY-----([^-]+)-----END PRIVATE KEY-----/);
  if (found) return bytesOf(found[1].replace(/\s/g, ""));
  if (/-----BEGIN /.test(text)) {
    throw new Error("Use an unencrypted private key in PKCS #8: `openssl pkcs8 -topk8 -nocrypt` writes it.");
  }
  return bytes;
};

const [form] = all("#import", HTMLFormElement);
form?.addEventListener("submit", async (event) => {
  const field = one("#material", HTMLInputElement);
  const file = field.files?.[0];
  if (!file) return;
  event.preventDefault();
  try {
    if (file.size > MATERIAL_MAX) throw new Error("This file is too large for key material.");
    const material = materialOf(new Uint8Array(await file.arrayBuffer()));
    const rsa = await crypto.subtle.importKey(
      "spki", bytesOf(one("[name=public_key]", HTMLInputElement, form).value), { name: "RSA-OAEP", hash: "SHA-256" }, false, ["encrypt"]);
    const raw = crypto.getRandomValues(new Uint8Array(32));
    const aes = await crypto.subtle.importKey("raw", raw, "AES-CBC", false, ["encrypt"]);
    const key = new Uint8Array(await crypto.subtle.encrypt({ name: "RSA-OAEP" }, rsa, raw));
    const wrapped = await wrapWithAes(aes, material);
    raw.fill(0);
    material.fill(0);
    one("[name=wrapped]", HTMLTextAreaElement, form).value = base64Of(Uint8Array.of(...key, ...wrapped));
    field.value = "";
    form.submit();
  } catch (error) {
    say(messageOf(error) || "This browser can't encrypt the material.", true);
  }
});
