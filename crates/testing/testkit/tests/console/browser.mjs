// A browser at the consoles of a cluster, and the command line of the cluster to check what came of a click.
//
// Every page that is visited must have no accessibility violation in light and dark, no message in the browser's console, a strict
// policy for its content, and at most 100 KB.

import { execFile, execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

export const nodes = process.env.CONSOLE_NODES.split(",");
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const PAGE_BYTES_MAX = 100_000;

const launched = await chromium.launch({ executablePath: process.env.CHROMIUM });

// What went wrong in any page.
const problems = [];

const watch = (page) => {
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error}`));
  page.on("console", (message) => {
    // A test that stops nodes or provokes errors says what the browser will complain about.
    if (page.context().expectedMessage?.test(message.text())) return;
    if (["error", "warning"].includes(message.type())) problems.push(`${page.url()}: ${message.text()}`);
  });
  page.on("response", async (response) => {
    const headers = response.headers();
    if (!(headers["content-type"] ?? "").startsWith("text/html")) return;
    const policy = headers["content-security-policy"] ?? "";
    if (!policy.includes("default-src 'none'") || policy.includes("unsafe")) {
      problems.push(`${response.url()}: its content policy is ${policy}`);
    }
    if (headers["cache-control"] !== "no-store") problems.push(`${response.url()}: it may be stored`);
    const bytes = Number(headers["content-length"] ?? 0);
    if (bytes > PAGE_BYTES_MAX) problems.push(`${response.url()}: ${bytes} bytes`);
  });
  return page;
};

// A new browser, which nobody has used. `certificate` is that of an operator.
export const open = async (certificate, options = {}) => {
  const context = await launched.newContext({
    ignoreHTTPSErrors: true,
    clientCertificates: certificate
      ? nodes.map((node) => ({ origin: `https://${node}`, ...certificate }))
      : undefined,
    ...options,
  });
  context.hasScripts = options.javaScriptEnabled ?? true;
  context.setDefaultTimeout(15_000);
  return watch(await context.newPage());
};

// What is cut off at the default width of 1280 pixels, or written for a terminal. It runs in the page.
const unreadable = () => {
  const found = [];
  for (const element of document.querySelectorAll("html, main *:not(input, textarea, select)")) {
    const clips = element === document.documentElement || getComputedStyle(element).overflowX !== "visible";
    const hidden = element.scrollWidth - element.clientWidth;
    if (clips && hidden > 1) found.push(`${hidden} pixels are cut off: ${element.innerText.slice(0, 60)}`);
  }
  const prose = document.body.cloneNode(true);
  for (const code of prose.querySelectorAll("pre, textarea")) code.remove();
  return found.concat(prose.textContent.match(/.{0,60}(`|statement 0|statement\[).{0,40}/gi) ?? []);
};

// Pages that axe has seen, by what they show.
const seen = new Set();

// Has axe look at the page. The rules are those of WCAG 2.2, level AA, and good practice.
export const check = async (page) => {
  for (const problem of await page.evaluate(unreadable)) problems.push(`${page.url()}: ${problem}`);
  const parts = await page.locator("h1, h2, h3, [role=alert], [role=status]:not([hidden], .good)").allTextContents();
  parts.push(await page.locator("[role=status].good").count() ? "done" : "");
  const shown = parts.join("\n").replace(/[0-9a-f-]{8,}|\d+/g, "");
  if (seen.has(shown)) return;
  seen.add(shown);
  // The content policy of the page allows no script from elsewhere, but this one comes from the debugger.
  await page.evaluate(axe);
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => globalThis.axe.run());
    for (const violation of violations) {
      const where = violation.nodes.map((node) => `${node.target} ${node.failureSummary}`).join("; ");
      problems.push(`${page.url()}, ${colorScheme}: ${violation.id}: ${where}`);
    }
  }
  // On a phone, only tables scroll sideways.
  const size = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 700 });
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  if (width > 375) problems.push(`${page.url()}: ${width} pixels wide on a phone`);
  await page.setViewportSize(size);
};

// Opens a path of a node's console.
export const visit = async (page, path, node = nodes[0]) => {
  await page.goto(`https://${node}${path}`);
  await check(page);
};

export const click = async (page, name) => {
  await page.getByRole("button", { name, exact: true }).click();
  await page.waitForLoadState();
  if (page.context().hasScripts) await check(page);
};

export const follow = async (page, name) => {
  await page.getByRole("link", { name, exact: true }).first().click();
  await page.waitForLoadState();
  await check(page);
};

// Opens a tab of a key's page: its group first, and then the tab if it is not the group's first.
export const openTab = async (page, ...names) => {
  for (const name of names) await follow(page, name);
};

// Takes a picture for the documentation, if pictures are wanted.
export const picture = async (page, name) => {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/console-${name}.png` });
};

// Takes a picture that the documentation does not show, for a look after a change of the layout.
export const snapshot = (page, name) => page.screenshot({ path: `${name}.png` });

// Waits until the page says this.
export const sees = (page, text) => page.getByText(text).first().waitFor();

export const signIn = async (page, token, node = nodes[0]) => {
  await visit(page, "/console/", node);
  await page.getByLabel("Token").fill(token);
  await page.getByLabel("Token").press("Enter");
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  await check(page);
};

const environment = (token) => ({ ...process.env, STRONGROOM_ADDRESS: nodes.join(","), STRONGROOM_TOKEN: token });

// Runs `strongroom` while this program goes on.
export const strongroomMeanwhile = (token, ...args) =>
  promisify(execFile)(process.env.STRONGROOM_BIN, args, { env: environment(token) });

// Runs `strongroom`, and returns what it answers.
export const strongroom = (token, ...args) => {
  const env = environment(token);
  const answer = execFileSync(process.env.STRONGROOM_BIN, [...args, "--output", "json"], { env, stdio: "pipe" });
  return answer.length ? JSON.parse(answer) : undefined;
};

// A part failed: notes what its pages show, and closes them.
export const report = async (part, error) => {
  problems.push(`${part}: ${error.stack}`);
  for (const context of launched.contexts()) {
    for (const page of context.pages()) {
      const path = `failed-${part}.png`;
      await page.screenshot({ path, fullPage: true });
      const text = await page.locator("main").innerText().catch(() => "");
      problems.push(`${page.url()}, ${process.cwd()}/${path}:\n${text.slice(0, 800)}`);
    }
    await context.close();
  }
};

export const finish = async () => {
  await launched.close();
  if (problems.length) console.error(problems.join("\n\n"));
  // A part that failed may have left something open.
  process.exit(problems.length ? 1 : 0);
};

// Runs each part with these arguments, also after one has failed, and then ends the program.
export const runParts = async (parts, ...args) => {
  for (const part of parts) {
    const began = Date.now();
    try {
      await part(...args);
    } catch (error) {
      await report(part.name, error);
    }
    for (const context of launched.contexts()) await context.close();
    console.log(`${part.name}: ${Date.now() - began} ms`);
  }
  await finish();
};
