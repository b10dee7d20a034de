/** Tests the HTTP API of deny rules: their routes, the access document, explanations and error messages. */
import { expect, it } from "vitest";
import type { AccessChange, Permission } from "../../../../src/base/access/model.ts";
import { as, closedHost, grant } from "./closed-host.ts";

const LOCKS = { to: "ann", right: "read", filter: "house/locks/#" } as const;
const deny = (to: string, right: Permission, filter: string): AccessChange => ({
  op: "deny",
  to,
  right,
  filter,
});

it("deny rules are added, listed and removed, and each change is in the audit log", async () => {
  const host = await closedHost([grant("ann", "write", "#")]);
  const rules = ["read", "write"].map((right) => ({ to: "@users", right, filter: "d/%u/+" }));
  const added = await host.admin("POST /access/deny", {
    to: "@users",
    rights: ["Read", "write", "read"],
    filter: "d/%u/+",
  });
  expect([added.status, added.json]).toEqual([201, { deny: rules }]);
  expect((await host.admin("GET /access/deny")).json).toEqual({ deny: rules });
  expect((await host.admin("GET /access/deny?to=ann")).json).toEqual({ deny: [] });
  expect(await host.outcome("POST /topics/d%2Fann%2F1/messages", as("ann"), 1)).toBe("not_authorized");

  expect((await host.admin("DELETE /access/deny?to=@users&rights=write&filter=d/%23")).json).toMatchObject({
    code: "deny_rule_not_found",
    detail: expect.stringContaining("it has: read d/%u/+, write d/%u/+"),
  });
  expect((await host.admin("DELETE /access/deny?to=@users&rights=write&filter=d/%25u/+")).status).toBe(204);
  expect((await host.admin("GET /access/deny?to=@users")).json).toEqual({ deny: [rules[0]] });
  expect((await host.ask("POST /topics/d%2Fann%2F1/messages", as("ann"), 1)).status).toBeLessThan(300);
  const audited = host.lines.filter(
    ({ act, outcome }) => outcome === "done" && /^(POST|DELETE) \/access\/deny/.test(String(act)),
  );
  expect(audited).toMatchObject([
    { user: "root", changes: ["deny @users read d/%u/+", "deny @users write d/%u/+"] },
    { user: "root", changes: ["remove deny @users write d/%u/+"] },
  ]);
});

it.each([
  [{ to: "ann", rights: ["read"], filter: "#/a" }, "not a topic filter"],
  [{ to: "", rights: ["read"], filter: "a" }, "not a user or a @group"],
  [{ to: "ann", rights: ["all"], filter: "a" }, "must be read, write or publisher"],
  [{ to: "ann", rights: [], filter: "a" }, "rights"],
])("the deny rule %j is refused with its cause", async (body, cause) => {
  const host = await closedHost();
  expect((await host.admin("POST /access/deny", body)).json).toMatchObject({
    code: "invalid_request",
    detail: expect.stringContaining(cause),
  });
});

it.each([
  ["root", "a", "while that user is in @admins"],
  ["ann", "a/%g", "%g is no placeholder"],
  ["ann", "a/%c", "choosing another client id"],
])(
  "a deny rule for %s on %s gets one warning, from its route and from a document",
  async (to, filter, warning) => {
    const host = await closedHost();
    const warnings = [expect.stringContaining(warning)];
    const rights = ["read", "write"];
    const document = {
      ...(await host.admin("GET /access")).json,
      deny: rights.map((right) => ({ to, right, filter })),
    };
    expect((await host.admin("PUT /access?dryRun=true", document)).json.warnings).toEqual(warnings);
    expect((await host.admin("POST /access/deny", { to, rights, filter })).json.warnings).toEqual(warnings);
  },
);

it("an access document replaces the deny rules only if it has the key, which an export has only with rules", async () => {
  const host = await closedHost();
  const exported = async () => (await host.admin("GET /access")).json;
  const without = await exported();
  expect(Object.keys(without)).toEqual(["users", "grants", "limits", "issuers"]);
  const withRule = { ...without, deny: [LOCKS, LOCKS] };
  expect((await host.admin("PUT /access?dryRun=true", withRule)).json.changes).toEqual([
    "deny ann read house/locks/#",
  ]);
  expect(await exported()).toEqual(without);
  await host.admin("PUT /access", withRule);
  expect((await host.admin("PUT /access", await exported())).json).toEqual({ changes: [], closed: false });

  expect((await host.admin("PUT /access", without)).json).toMatchObject({
    changes: [],
    warnings: [expect.stringContaining("keeps its deny rules")],
  });
  expect(await exported()).toEqual({ ...without, deny: [LOCKS] });
  expect((await host.admin("PUT /access", { ...without, deny: [] })).json.changes).toEqual([
    "remove deny ann read house/locks/#",
  ]);
  expect(await exported()).toEqual(without);
});

it.each([[{}], [{ deny: [LOCKS] }]])(
  "a document that removes a user and has %j keeps that user's deny rule",
  async (part) => {
    const host = await closedHost([{ op: "deny", ...LOCKS }]);
    await host.admin("PUT /access", { users: [{ name: "root", groups: ["@admins"] }], grants: [], ...part });
    expect((await host.admin("GET /access")).json).toMatchObject({
      users: [{ name: "root" }],
      deny: [LOCKS],
    });
  },
);

it.each([
  [
    "house/locks/front",
    /^the deny rule for ann on house\/locks\/# forbids house\/locks\/front, and overrides every grant$/,
  ],
  [
    "house/#",
    /forbids a part of house\/#, and overrides every grant; a subscription delivers the other topics/,
  ],
  ["#", /forbids a part of #.*no read grant covers # either/],
  ["$alarms/open/house/locks/front", /also hides the alarms/],
  ["$dead/mail", /all dead letters/],
])("GET /access/why names the deny rule for reading %s", async (topic, reason) => {
  const grants = ["house/#", "$alarms/#", "$dead/#"].map((filter) => grant("ann", "read", filter));
  const host = await closedHost([...grants, { op: "deny", ...LOCKS }]);
  const { json } = await host.admin(
    `GET /access/why?${new URLSearchParams({ user: "ann", right: "read", topic })}`,
  );
  expect(json).toMatchObject({ allowed: false, reason: expect.stringMatching(reason), deniedBy: LOCKS });
});

it("GET /access/why explains a rule for a token's group, an unfilled placeholder, and topics without a rule", async () => {
  const host = await closedHost([grant("@users", "write", "#"), deny("@guests", "write", "d/%u/key")]);
  const why = async (query: string) => (await host.admin(`GET /access/why?right=write&${query}`)).json;
  expect((await why("user=eva&groups=@guests&topic=d/eva/key")).deniedBy).toMatchObject({ to: "@guests" });
  expect((await why("user=a/b&groups=@guests&topic=d/x")).reason).toContain(
    "denies everything from that level on",
  );
  for (const query of ["user=eva&topic=d/eva/key", "user=eva&groups=@guests&topic=d/x"]) {
    const explanation = await why(query);
    expect([explanation.allowed, explanation.deniedBy]).toEqual([true, undefined]);
  }
});

it("GET /login shows denied filters only to a client that has some", async () => {
  const host = await closedHost([deny("ann", "write", "d/%u/key"), deny("root", "write", "a")]);
  const denied = async (name: string) => (await host.ask("GET /login", as(name))).json.denied;
  expect(await denied("ann")).toEqual({ read: [], write: ["d/ann/key"], publisher: [] });
  expect([await denied("bob"), await denied("root")]).toEqual([undefined, undefined]);
});

it("a refused client is told of a deny rule where one is the cause, and otherwise to ask for a grant", async () => {
  const host = await closedHost([
    ...(["read", "write", "publisher"] as const).map((right) => grant("ann", right, "house/#")),
    grant("ann", "read", "$SYS/#"),
    grant("@anonymous", "read", "house/#"),
    deny("@everyone", "read", "house/locks/#"),
    deny("ann", "write", "house/locks/#"),
    deny("ann", "publisher", "house/votes"),
    deny("ann", "read", "$SYS/metrics"),
  ]);
  const detail = async (line: string, name: string) =>
    (await host.ask(line, as(name), line.startsWith("POST") ? 1 : undefined)).json.detail;
  for (const line of [
    "POST /topics/house%2Flocks%2F1/messages",
    "GET /topics/house%2Flocks%2F1/messages",
    "GET /stream?topic=house/locks/%2B",
    "GET /stream?topic=house/votes&publisher=true",
    "GET /metrics",
    "GET /sessions",
  ])
    expect(await detail(line, "ann"), line).toMatch(/: a deny rule applies, which no grant overrides$/);
  expect(await detail("POST /topics/shed/messages", "ann")).toContain("an administrator can grant it");
  expect(await detail("GET /stream?topic=house/%23", "bob")).toContain("an administrator can grant it");
  expect((await host.ask("GET /topics/house%2Flocks%2F1/messages")).json).toMatchObject({
    code: "login_required",
    detail: expect.stringContaining("a deny rule applies"),
  });
});
