// An emulator for the tests of keys. It makes keys quickly, can have a second region, and has a clock that a test moves.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { nodes } from "./browser.mjs";

export const HOME_REGION = "us-east-1";

// Moves the emulator's clocks to this many seconds after the real time.
export const setClock = (seconds) => {
  writeFileSync("clock.new", `+${seconds}\n`);
  renameSync("clock.new", "clock");
};

// Points the browser's helpers and the command line at a region, and returns a token with every right there.
export const enterRegion = (region) => {
  const file = (name) => resolve("emulator", region, name);
  nodes[0] = readFileSync(file("client.toml"), "utf8").match(/address = \["(.+)"\]/)[1];
  process.env.STRONGROOM_CA = file("tls/ca.pem");
  return readFileSync(file("strongroom-console-token.txt"), "utf8").trim();
};

// Starts the emulator, which ends with this program. With `movesTimers`, `setClock` also ages the console's sessions.
export const startEmulator = async ({ regions = [], movesTimers = false } = {}) => {
  setClock(0);
  const env = { LD_PRELOAD: process.env.LIBFAKETIME, FAKETIME_TIMESTAMP_FILE: resolve("clock"), FAKETIME_NO_CACHE: "1" };
  if (!movesTimers) env.FAKETIME_DONT_FAKE_MONOTONIC = "1";
  const args = ["dev", "--emulator", "--dir", "emulator", "--listen", "127.0.0.1:0", "--monitor", "127.0.0.1:0", "--json"];
  // The browser does not know the CA, so the node would warn of each first handshake.
  args.push("--log-level", "error", ...regions.flatMap((region) => ["--regions", region]));
  const server = spawn(process.env.STRONGROOM_BIN, args, { env, stdio: ["ignore", "pipe", "inherit"] });
  process.on("exit", () => server.kill());
  let greeting = "";
  for await (const line of createInterface(server.stdout)) {
    greeting += line;
    if (/^(\{.*)?\}$/.test(line)) break;
  }
  const { endpoint } = JSON.parse(greeting);

  // Calls AWS KMS in the home region. An emulator checks no signature.
  const kms = async (operation, request) => {
    const headers = {
      "authorization": `AWS4-HMAC-SHA256 Credential=test/20270101/${HOME_REGION}/kms/aws4_request, SignedHeaders=host, Signature=0`,
      "content-type": "application/x-amz-json-1.1",
      "x-amz-target": `TrentService.${operation}`,
    };
    const response = await fetch(endpoint, { method: "POST", headers, body: JSON.stringify(request) });
    const text = await response.text();
    assert(response.ok, `${operation}: ${text}`);
    return text ? JSON.parse(text) : {};
  };
  return { kms, token: enterRegion(HOME_REGION) };
};

// Waits for what the cluster does in the background.
export const until = async (what, isReached) => {
  for (const deadline = Date.now() + 90_000; !(await isReached()); await setTimeout(250)) {
    assert(Date.now() < deadline, `it never happened that ${what}`);
  }
};

// Follows a link that downloads a file, saves that in the working directory, and returns its name.
export const download = async (page, link) => {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: link }).click()]);
  await file.saveAs(file.suggestedFilename());
  return file.suggestedFilename();
};
