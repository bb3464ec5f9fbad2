// Each call that node-vault has for the transit API. `transit_clients.py` runs this.

const assert = require("node:assert/strict");
const vault = require("node-vault")();

async function main() {
  const name = "of-node";
  const plaintext = "aGVsbG8=";
  const context = "YQ==";
  assert.equal((await vault.health()).sealed, false);
  assert.equal((await vault.tokenLookupSelf()).data.renewable, false);

  await vault.transitCreateKey({ name, type: "aes256-gcm96" });
  assert((await vault.transitListKeys()).data.keys.includes(name));
  const { ciphertext } = (await vault.encryptData({ name, plaintext, context })).data;
  await vault.write(`transit/keys/${name}/rotate`, {});
  assert.equal((await vault.transitReadKey({ name })).data.latest_version, 2);
  const rewrapped = (await vault.rewrapData({ name, ciphertext, context })).data.ciphertext;
  assert(rewrapped.startsWith("vault:v2:"));
  const batch_input = [ciphertext, rewrapped].map((ciphertext) => ({ ciphertext, context }));
  const { batch_results } = (await vault.decryptData({ name, batch_input })).data;
  assert.deepEqual(batch_results.map((result) => result.plaintext), [plaintext, plaintext]);

  await assert.rejects(vault.transitDeleteKey({ name }), /deletion is not allowed/);
  await vault.write(`transit/keys/${name}/config`, { min_decryption_version: 2, deletion_allowed: true });
  await assert.rejects(vault.decryptData({ name, ciphertext, context }), /KEY_VERSION_RETIRED/);
  await vault.transitDeleteKey({ name });
  await assert.rejects(vault.transitReadKey({ name }), /Status 404/);
}

main();
