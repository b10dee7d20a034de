/** Tests claims from common identity providers, parsed with the settings that docs/reference/identity-providers.md gives for each. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { RSA } from "./provider.ts";
import { outcome, Stage } from "./support.ts";

function stageOf(more: object): Stage {
  const settings = JSON.stringify({ audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], ...more });
  return new Stage({ op: "set-issuer", name: "idp", settings });
}

const ZITADEL = "urn:zitadel:iam:org:project:roles";
const STAFF = ["@staff"];

it.each<[string, object, string[]]>([
  ["Keycloak", { aud: ["broker", "account"], azp: "web", realm_access: { roles: ["staff"] } }, STAFF],
  ["Auth0", { aud: ["broker", "https://t.example/userinfo"], permissions: ["read:news"] }, ["@read:news"]],
  ["Entra", { roles: ["staff"], scp: "access", ver: "2.0" }, STAFF],
  ["Okta", { cid: "web", scp: ["openid"], groups: ["Everyone", "staff"] }, ["@Everyone", "@staff"]],
  ["Google", { azp: "broker", hd: "example.org" }, ["@example.org"]],
  ["Firebase", { firebase: { sign_in_provider: "password" }, roles: { staff: true, boss: false } }, STAFF],
  ["Supabase", { role: "authenticated", app_metadata: { provider: "email", roles: ["staff"] } }, STAFF],
  [
    "Cognito",
    { aud: undefined, client_id: "broker", token_use: "access", "cognito:groups": ["staff"] },
    STAFF,
  ],
  ["Cognito", { token_use: "id", "cognito:groups": ["staff"] }, STAFF],
  [
    "Zitadel",
    { aud: ["17", "broker"], [ZITADEL]: { staff: { 18: "a.example" }, admins: { 18: "a" } } },
    STAFF,
  ],
  ["Zitadel", { [ZITADEL]: [{ staff: { 18: "a.example" } }] }, STAFF],
  ["authentik", { groups: ["staff"] }, STAFF],
])("a token from %s yields its groups", async (provider, claims, groups) => {
  const row = readText("docs/reference/identity-providers.md")
    .split("\n")
    .find((line) => line.startsWith(`| ${provider} |`));
  const groupsClaim = /`([^`]+)` \|$/.exec(row ?? "")?.[1];
  const stage = stageOf({ groupsClaim });
  expect(await stage.bearer(await RSA.sign(claims))).toMatchObject({ user: "ana", groups });
  expect(stage.warnings).toEqual([]);
});

it.each([
  { aud: "other", client_id: "broker" },
  { aud: [], client_id: "broker" },
  { aud: null, client_id: "broker" },
  { aud: undefined, client_id: "other" },
  { aud: undefined, client_id: ["broker"] },
  { aud: undefined, azp: "broker" },
])("a token with %j is rejected for its audience", async (claims) => {
  await expect(stageOf({}).bearer(await RSA.sign(claims))).rejects.toThrow('must have "broker" in "aud"');
});

it("a segment of a claim path may contain dots", async () => {
  const stage = stageOf({ groupsClaim: "resource_access.app.example.roles" });
  const token = await RSA.sign({ resource_access: { "app.example": { roles: ["staff"] } } });
  expect(await stage.bearer(token)).toMatchObject({ groups: STAFF });
});

it.each<[string, object, string]>([
  ["role", { roles: ["staff"] }, "no such claim; it has iss, aud, sub, exp, roles"],
  ["realm_access", { realm_access: { roles: ["staff"] } }, "one of its fields: roles"],
  ["resource_access", { resource_access: { web: { roles: ["staff"] } } }, "one of its fields: web"],
  ["groups", { groups: ["admins", 7] }, "a token cannot confer"],
  ["groups", { _claim_names: { groups: "src1" } }, "more groups than the issuer puts in a token"],
])(
  "the groups claim %s in %j yields no groups, with one warning for all such tokens",
  async (claim, claims, reason) => {
    const stage = stageOf({ groupsClaim: claim });
    for (const sub of ["ana", "bob"])
      expect(await stage.bearer(await RSA.sign({ ...claims, sub }))).toMatchObject({ user: sub, groups: [] });
    expect(stage.warnings).toEqual([
      { issuer: "idp", user: "ana", claim, reason: expect.stringContaining(reason) },
    ]);
  },
);

it.each([
  ["email", "xms_edov"],
  ["email", "email_verified"],
  ["phone_number", "phone_number_verified"],
])(
  "a token whose user name comes from the claim %s is rejected if the claim %s is false",
  async (userClaim, flag) => {
    const show = async (value: unknown, stage = stageOf({ userClaim })): Promise<string> => {
      const token = await RSA.sign({ [userClaim]: "named", email_verified: true, [flag]: value });
      return outcome(() => stage.bearer(token));
    };
    for (const no of [false, "false", "False", 0, "0"])
      expect(await show(no)).toContain(`not verified ("${flag}")`);
    for (const yes of [true, "true", "1", undefined]) expect(await show(yes)).toBe("named");
    expect(await show(false, stageOf({}))).toBe("ana");
  },
);
