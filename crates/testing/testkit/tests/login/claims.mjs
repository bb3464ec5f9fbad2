// Trust policies for the claims of common providers, and the reasons of refusals, against a test
// double. Its issuer ends in a slash, as those of Auth0 and Authentik do.

import assert from "node:assert/strict";
import {
  administer, apply, assertContains, mainText, openConsole, providerName, putProvider, retry,
  runTests, statement, trust,
} from "./common.mjs";
import { baseUrl, double, loginAsMia, prepare, setHabits, startDouble } from "./double.mjs";

const NO_ROLE = "no role trusts mia@example.org";
const GROUPS_LEFT_OUT = "left out the claim groups";
const UUID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/;
const KEYCLOAK_CLAIMS = { realm_access: { roles: ["offline_access", "security"] } };

const allowMia = statement("Allow", "email", "mia@example.org");
const byNestedClaim = (effect) => statement(effect, "realm_access.roles", "security");
const byNameWithSlash = (effect) => statement(effect, "sub", "directory|7", `${providerName}/`);
const byArnWithSlash = (effect) => ({
  ...byNameWithSlash(effect),
  Principal: { Federated: `arn:aws:iam::000000000000:oidc-provider/${providerName}/` },
});

/** The standard error of a sign-in that must fail. */
const refusal = (flags) =>
  loginAsMia(flags).then(() => assert.fail("the sign-in succeeded"), (error) => error.stderr);

/** Tests that a form of statement applies to the first claims, and not to the second. */
const formTests = (title, form, { matching, other }) => ({
  [`${title} works in an Allow`]: async () => {
    await trust(form("Allow"));
    setHabits({ claims: other });
    assertContains(await refusal(), NO_ROLE);
    setHabits({ claims: matching });
    await loginAsMia();
  },

  [`${title} works in a Deny`]: async () => {
    await trust(allowMia, form("Deny"));
    setHabits({ claims: matching });
    assertContains(await refusal(), NO_ROLE);
    setHabits({ claims: other });
    await loginAsMia();
  },
});

/** Follows the advice in a refusal as the administrator, and returns the explanation. */
const followAdvice = async (message) => {
  const advice = message.match(`strongroom (audit explain ${UUID.source})`);
  assert(advice, `there is no advice in:\n${message}`);
  // The event can reach the audit log after the response.
  const { stdout } = await retry(() => administer(advice[1]));
  return stdout;
};

const assertDenyAppliesWith = async (marker) => {
  await trust(allowMia, statement("Deny", "groups", "contractors"));
  // The holder of a token with neither groups nor the marker may have left out the scope.
  setHabits({ claims: { groups: undefined } });
  assertContains(await refusal(), NO_ROLE, `"Null": {"${providerName}:groups": "false"}`);
  assertContains(await mainText(await openConsole()), NO_ROLE, "which the token lacks");
  setHabits({ claims: { groups: [] } });
  await loginAsMia();

  setHabits({ claims: { groups: undefined, ...marker } });
  assertContains(await refusal(), NO_ROLE, GROUPS_LEFT_OUT);
  assertContains(await mainText(await openConsole()), NO_ROLE, GROUPS_LEFT_OUT);

  // Unknown groups satisfy no Allow, and don't matter to a role that ignores groups.
  await trust(statement("Allow", "groups", "security"));
  assertContains(await refusal(), NO_ROLE, GROUPS_LEFT_OUT);
  await trust(allowMia);
  await loginAsMia();
  assert(!double.paths.includes("/getMemberObjects"), "a URL from the token was fetched");
};

await startDouble();
await runTests({
  // The audit log records refusals at a limited rate, so the tests that read them come first.
  "the audit log says why no role trusts a person": async () => {
    await prepare({ claims: { groups: ["sales"] } });
    for (const message of [await refusal(), await mainText(await openConsole())]) {
      assertContains(message, NO_ROLE);
      assertContains(await followAdvice(message), "people", `${providerName}:groups`);
    }
  },

  "the audit log says why the chosen role does not trust a person": async () => {
    await prepare();
    const Statement = statement("Allow", "department", "finance");
    await apply({ roles: { payroll: { trust: { Statement } } } });
    const message = await refusal("--role payroll");
    assertContains(message, "payroll is none of the roles that trust you");
    assertContains(await followAdvice(message), "payroll", `${providerName}:department`);
  },

  "login --explain prints the claims and a request id, and signs in": async () => {
    await prepare({ claims: KEYCLOAK_CLAIMS });
    const { stdout, stderr } = await loginAsMia("--explain --output json");
    assert.match(stderr, new RegExp(`${providerName}:groups.*security.*staff`));
    assert.match(stderr, new RegExp(`${providerName}:realm_access.roles.*security`));
    assert.match(stderr, new RegExp(`request id: ${UUID.source}`));
    assertContains(JSON.parse(stdout).arn, "assumed-role/people/mia@example.org");

    setHabits({ claims: { groups: ["sales"] } });
    assertContains(await refusal("--explain"), `${providerName}:groups`, "sales", NO_ROLE);
  },

  ...formTests("Auth0, Authentik: a name with a slash", byNameWithSlash, { other: { sub: "8" } }),
  ...formTests("Auth0, Authentik: an ARN with a slash", byArnWithSlash, { other: { sub: "8" } }),
  ...formTests(
    "Auth0: a claim whose name is a URL",
    (effect) => statement(effect, "https://example.com/roles", "security"),
    {
      matching: { "https://example.com/roles": ["security"] },
      other: { "https://example.com/roles": [] },
    },
  ),
  ...formTests("Keycloak: a nested claim", byNestedClaim, {
    matching: KEYCLOAK_CLAIMS,
    other: { realm_access: { roles: ["offline_access"] } },
  }),

  "Entra ID: a Deny on groups applies if _claim_names replaces them": () =>
    assertDenyAppliesWith({
      _claim_names: { groups: "src1" },
      _claim_sources: { src1: { endpoint: `${baseUrl}/getMemberObjects` } },
    }),

  "Entra ID: a Deny on groups applies if hasgroups replaces them": () =>
    assertDenyAppliesWith({ hasgroups: true }),

  "a Deny can name slashes and nested claims": async () => {
    const forms = [byNameWithSlash, byArnWithSlash, byNestedClaim];
    setHabits({ claims: KEYCLOAK_CLAIMS });
    await putProvider();
    await trust(allowMia);
    await loginAsMia();
    await trust(allowMia, ...forms.map((form) => form("Deny")));
    assertContains(await refusal(), NO_ROLE);
  },
});
