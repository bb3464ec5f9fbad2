// Signs in with a browser, with a device code, for AWS's CLI, and in the console.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { promisify } from "node:util";
import Provider from "oidc-provider";
import { chromium } from "playwright-core";

const { PROVIDER_URL: issuer, PROVIDER_CERT: cert, STRONGROOM_BIN: program } = process.env;
const node = `https://${process.env.STRONGROOM_ADDRESS}`;
const host = new URL(issuer).host;
const GROUPS = { both: ["auditors", "viewers"], auditor: ["auditors"], stranger: [] };

const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "strongroom",
      application_type: "native",
      token_endpoint_auth_method: "none",
      redirect_uris: ["http://127.0.0.1/callback"],
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
    },
    { client_id: "strongroom-console", client_secret: "not a secret", redirect_uris: [`${node}/console/sign-in/done`] },
  ],
  claims: { email: ["email"], profile: ["name"], groups: ["groups"] },
  conformIdTokenClaims: false,
  features: { deviceFlow: { enabled: true } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.org`, groups: GROUPS[sub] }) }),
});
const server = createServer({ cert: readFileSync(cert), key: readFileSync(process.env.PROVIDER_KEY) }, provider.callback());
await new Promise((done) => server.listen(new URL(issuer).port, "127.0.0.1", done));
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });

const run = (file, line, env) => promisify(execFile)(file, line.split(" "), { env: { ...process.env, ...env }, timeout: 120_000 });
const strongroom = (line) => run(program, line);
const administer = (line) => run(program, line, { STRONGROOM_TOKEN: process.env.ADMINISTRATOR });
const click = (page, name) => page.getByRole("button", { name }).click();

const open = async (address) => {
  const page = await (await browser.newContext({ ignoreHTTPSErrors: true })).newPage();
  // The provider's pages ask for fonts.
  await page.route((url) => url.hostname !== "127.0.0.1", (route) => route.abort());
  await page.goto(address);
  return page;
};

const signIn = async (page, person) => {
  await page.locator("[name=login]").fill(person);
  await page.locator("[name=password]").fill("any");
  await click(page, "Sign-in");
  await click(page, "Continue");
};

const login = async (person, flags) => {
  const running = strongroom(`login --output json ${flags}`.trim());
  const printed = new Promise((found) => {
    let said = "";
    running.child.stderr.on("data", (part) => {
      said += part;
      const address = said.match(/^ {2}(https:\S+)\n/m);
      if (address) found(new URL(address[1]));
    });
  });
  const address = await Promise.race([printed, running]);
  const page = await open(address.href);
  if (flags.includes("--device")) {
    await click(page, "Continue");
  } else {
    const stray = await fetch(`${address.searchParams.get("redirect_uri")}?code=a&state=guessed`);
    assert.equal(stray.status, 404);
  }
  await signIn(page, person);
  return JSON.parse((await running).stdout);
};

const prepare = async () => {
  await administer(`identity-provider put ${issuer} --audience strongroom --audience strongroom-console --provider-ca ${cert}`);
  const role = (group, policy) => {
    const Condition = { "ForAnyValue:StringEquals": { [`${host}:groups`]: group } };
    const Statement = { Effect: "Allow", Action: "sts:AssumeRoleWithWebIdentity", Principal: { Federated: host }, Condition };
    return { trust: { Statement }, policies: [policy] };
  };
  const view = { Statement: { Effect: "Allow", Action: ["kms:List*", "iam:ListPolicies"], Resource: "*" } };
  const policies = Object.fromEntries(Array.from({ length: 210 }, (_, number) => [`view-${100 + number}`, view]));
  const roles = {
    auditors: role("auditors", "strongroom/Auditor"),
    viewers: role("viewers", "view-100"),
    others: role("others", "view-100"),
  };
  writeFileSync("access.json", JSON.stringify({ policies, roles }));
  await administer("apply access.json");
};

const commandLine = async () => {
  await assert.rejects(strongroom("login"), /needs --issuer/);
  const first = await login("auditor", `--issuer ${issuer} --client-id strongroom --provider-ca ${cert} --scope groups`);
  assert.equal(statSync(first.token_file).mode & 0o077, 0);
  assert.match((await strongroom("whoami")).stdout, /assumed-role\/auditors\/auditor@example.org/);
  await assert.rejects(login("stranger", ""), /no role trusts stranger@example.org/);
  await assert.rejects(login("both", ""), /one of auditors, viewers/);
  await assert.rejects(login("both", "--role others"), /none of the roles/);
  assert.match((await login("both", "--device --role viewers")).arn, /viewers\/both@/);

  writeFileSync("aws.ini", `[default]\nregion = local\ncredential_process = ${program} login --credential-process --role auditors\n`);
  const line = `sts get-caller-identity --endpoint-url ${node} --ca-bundle ${process.env.STRONGROOM_CA}`;
  const aws = () => run("aws", line, { AWS_CONFIG_FILE: "aws.ini", AWS_EC2_METADATA_DISABLED: "true" });
  assert.equal(JSON.parse((await aws()).stdout).Arn, first.arn);
  await administer("role revoke-sessions auditors");
  await assert.rejects(aws(), /run `strongroom login --role auditors`/);
  await strongroom("logout");
  await assert.rejects(strongroom("whoami"), /no token was given/);
};

const inTheConsole = async () => {
  const page = await open(`${node}/console/sign-in/provider`);
  await signIn(page, "both");
  await page.getByRole("heading", { name: "Choose a role" }).waitFor();
  assert.deepEqual(await page.locator("button[name=role]").allTextContents(), ["auditors", "viewers"]);
  await click(page, "viewers");
  await page.getByText("You can't see: nodes, backups, approvals").waitFor();
  assert.doesNotMatch(await page.locator("main").textContent(), /0 of 0|Nothing/);

  const names = [];
  await page.goto(`${node}/console/access/policies?policies=VIEW-`);
  for (const extent of ["1 to 100", "101 to 200", "201 to 210"]) {
    if (names.length > 0) await page.getByRole("link", { name: "More policies" }).click();
    await page.getByText(`${extent} of 210`).waitFor();
    names.push(...await page.getByRole("rowheader").allTextContents());
  }
  assert.deepEqual(names, Array.from({ length: 210 }, (_, number) => `view-${100 + number}`));
};

try {
  await prepare();
  await commandLine();
  await inTheConsole();
} finally {
  await browser.close();
  server.close();
  server.closeAllConnections();
}
