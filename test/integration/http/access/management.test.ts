/** Tests the routes under /access, and the audit log. */
import { expect, it } from "vitest";
import { as, bearer, closedHost, grant, HASH, ISSUER, limit, openHost, PASSWORD } from "./closed-host.ts";

it("the first user turns on authentication, and users can be listed, changed and removed", async () => {
  const host = await openHost();
  expect((await host.admin("PATCH /access/users?name=typo", { blocked: true })).outcome).toBe(
    "user_not_found",
  );
  const first = await host.admin("POST /access/users", {
    name: "root",
    password: PASSWORD,
    groups: ["@admins"],
  });
  expect([first.status, first.json]).toEqual([201, { name: "root", groups: ["@admins"], closed: true }]);
  const { password, closed } = (await host.admin("POST /access/users", { name: "a/b", groups: ["@x"] })).json;
  expect([closed, (await host.ask("GET /login", as("a/b", password))).json.groups]).toEqual([false, ["@x"]]);
  await host.admin("PATCH /access/users?name=tom", { blocked: true });
  expect((await host.admin("GET /access/users?limit=2")).json).toMatchObject({
    users: [{ name: "a/b" }, {}],
    next: "root",
  });
  expect((await host.admin("GET /access/users?after=root")).json).toEqual({
    users: [{ name: "tom", hasPassword: false, groups: [], blocked: true }],
    next: null,
  });
  expect((await host.admin("DELETE /access/users?name=a/b")).status).toBe(204);
  expect(await host.outcome("GET /login", as("a/b", password))).toBe("login_failed");
  expect(host.lines[1]).toMatchObject({ by: "open", changes: [expect.stringContaining("@admins")] });
  for (const secret of [
    PASSWORD,
    password,
    host.broker.state.access.key,
    host.broker.state.access.user("root")?.password,
  ])
    expect(JSON.stringify(host.lines)).not.toContain(secret);
});

it("an invalid request gets an error that names the cause, and changes nothing", async () => {
  const host = await closedHost([grant("ann", "read", "a/#")]);
  const { revision } = host.broker.state.access;
  const users = [{ name: "root" }];
  const cases: [string, unknown, string][] = [
    ["POST /access/users", { name: "ann" }, "user_exists"],
    ["POST /access/users", { name: "@x" }, "not a user's name"],
    ["POST /access/users", { name: "x", password: "" }, "must not be empty"],
    ["PATCH /access/users?name=x", { groups: [] }, "user_not_found"],
    ["PATCH /access/users?name=ann", {}, "give password"],
    ["DELETE /access/users", undefined, "?name= is missing"],
    ["POST /access/grants", { to: "ann", rights: ["read"], filter: "#/a" }, "not a topic filter"],
    ["DELETE /access/grants?to=ann&rights=read&filter=a/b", undefined, "it has: read a/#"],
    ["PATCH /access/limits?to=ann", { connections: -1 }, "connections"],
    ["PUT /access/issuers?name=idp", { ...ISSUER, algorithms: ["none"] }, "algorithms"],
    ["DELETE /access/issuers?name=idp", undefined, "issuer_not_found"],
    ["PUT /access", "", "not JSON"],
    ["PUT /access", '{"users":[{"name":"root"}', "not JSON"],
    ["PUT /access", { users }, "grants"],
    ["PUT /access", { users: [], grants: [] }, "is empty"],
    ["PUT /access", { users: [...users, ...users], grants: [] }, "stands twice"],
    ["PUT /access", { users: [{ name: "x", passwordHash: "plain" }], grants: [] }, "no known hash"],
    ["PUT /access?dryRun=true", { users, grants: [{ to: "", right: "read", filter: "a" }] }, "not a user"],
    ["POST /access/import", { passwords: "" }, "invalid_request"],
    ["POST /access/import", { acl: "user ann\ntopic read b\ntopic deny\n" }, "line 3"],
  ];
  for (const [line, body, fault] of cases) {
    const { code, detail } = (await host.admin(line, body)).json;
    expect(`${code}: ${detail}`, line).toContain(fault);
  }
  expect(host.broker.state.access.revision).toBe(revision);
});

it("grants and limits can be set, explained and removed", async () => {
  const host = await closedHost([limit("ann", { connections: 1, subscriptions: 2 })]);
  await host.admin("POST /access/grants", { to: "@d", rights: ["write", "read"], filter: "d/%u/+" });
  const why = async (query: string) => (await host.admin(`GET /access/why?${query}`)).json;
  const write = { to: "@d", right: "write", filter: "d/%u/+" };
  expect(await why("user=7&groups=@d&right=write&topic=d/7/x")).toMatchObject({
    allowed: true,
    grants: [write],
  });
  for (const [query, allowed, reason] of [
    ["user=7&groups=@d&right=read&topic=d/%23", false, "narrowed to d/7/+"],
    ["user=7/8&groups=@d&right=read&topic=d/7/8/x", false, "match nothing"],
    ["user=7&groups=@admins&right=read&topic=a", false, "no read grant"],
    ["right=read&topic=a", false, "@anonymous"],
    ["user=root&right=write&topic=a", true, "@admins"],
  ] as const)
    expect(await why(query)).toMatchObject({ allowed, reason: expect.stringContaining(reason) });
  await host.admin("DELETE /access/grants?to=@d&rights=read&filter=d/%25u/+");
  expect((await host.admin("GET /access/grants?to=@d")).json).toEqual({ grants: [write] });
  await host.admin("PATCH /access/limits?to=ann", { connections: 0, bytesPerSecond: 9 });
  expect((await host.admin("GET /access/limits")).json.limits).toEqual([
    { to: "ann", connections: 0, subscriptions: 2, publishesPerSecond: 0, bytesPerSecond: 9 },
  ]);
});

it("applying a document of users and grants changes only what differs, and keeps the secrets that it omits", async () => {
  const host = await closedHost([
    grant("ann", "read", "a"),
    grant("bob", "read", "b"),
    limit("ann", { connections: 1 }),
  ]);
  await host.admin("PUT /access/issuers?name=idp", ISSUER);
  const exported = (await host.admin("GET /access")).json;
  expect(exported.issuers).toEqual([{ name: "idp", audience: "jangada", algorithms: ["HS256"] }]);
  expect((await host.admin("PUT /access", exported)).json).toEqual({ changes: [], closed: false });
  const document = {
    users: [
      { name: "root", groups: ["@admins"] },
      { name: "ann", groups: ["@x"] },
    ],
    grants: [{ to: "bob", right: "read", filter: "b" }],
    issuers: [{ ...exported.issuers[0], groupsClaim: "roles" }],
  };
  const changes = [
    "remove user bob",
    "set user ann: groups @x",
    "revoke ann read a",
    "grant bob read b",
    "limit ann: none",
    "set issuer idp",
  ];
  expect((await host.admin("PUT /access?dryRun=true", document)).json.changes).toEqual(changes);
  expect((await host.admin("PUT /access", document)).json.changes).toEqual(changes);
  expect((await host.admin("PUT /access", document)).json.changes).toEqual([]);
  expect((await host.ask("GET /login", bearer("bob", host.clock.nowMs() + 60_000))).json.read).toEqual(["b"]);
});

it("a password file and an access document with 50,000 users are accepted", async () => {
  const host = await closedHost([grant("ann", "read", "a")]);
  const passwords = Array.from({ length: 50_000 }, (_, at) => `device-${at}:${HASH}\n`).join("");
  expect((await host.admin("POST /access/import", { passwords })).json).toEqual({
    users: 50_000,
    grants: 0,
    denyRules: 0,
    closed: false,
  });
  expect(host.lines.flatMap(({ changes }) => changes).length).toBe(50_000);
  expect((await host.admin("PUT /access", (await host.admin("GET /access")).json)).json.changes).toEqual([]);
});

it("a lagging node shows the newest access rules, and rejects a user who is no longer an administrator", async () => {
  const host = await closedHost();
  host.cluster.onBarrier = () => host.change(grant("ann", "read", "a"));
  expect((await host.admin("GET /access/grants")).json.grants).toHaveLength(1);
  host.cluster.onBarrier = () => host.change({ op: "set-user", name: "root", groups: [] });
  expect((await host.admin("POST /topics", { name: "a" })).outcome).toBe("not_authorized");
  expect(host.broker.topics.get("a")).toBeUndefined();
});

it("the audit log records every admin action even at log level error, and repeated denials once a minute", async () => {
  const host = await closedHost();
  await host.ask("POST /topics", { ...as("root"), "x-forwarded-for": "192.0.2.1" }, { name: "a" });
  await host.admin("GET /access/users");
  await host.admin("DELETE /topic?topic=b");
  for (let times = 0; times < 3; times += 1) await host.ask("DELETE /topics/a", as("bob"));
  await host.ask("POST /topics/a/messages", as("bob", "wrong"));
  host.clock.advance(60_000);
  expect(host.lines).toMatchObject([
    {
      act: "POST /topics",
      user: "root",
      by: "password",
      from: "127.0.0.1",
      forwardedFor: "192.0.2.1",
      outcome: "done",
      changes: ["create topic a"],
    },
    { act: "DELETE /topics/b", outcome: "topic_not_found" },
    { act: "DELETE /topics/a", user: "bob", outcome: "not_authorized" },
    { user: "", outcome: "login_failed" },
    { user: "bob", more: 2 },
  ]);
});

it("an access request with a misspelt dryRun parameter changes nothing", async () => {
  const host = await closedHost();
  const document = { users: [{ name: "root", groups: ["@admins"] }] };
  for (const name of ["dryrun", "dry-run", "dry_run", "preview"])
    expect((await host.admin(`PUT /access?${name}=true`, document)).json.detail).toContain("?dryRun=true");
  expect(host.broker.state.access.user("ann")).toBeDefined();
});

it("a deeply nested JSON body for an access route is rejected before it is parsed", async () => {
  const host = await closedHost();
  const { json } = await host.admin("POST /topics/a/records", "[".repeat(1_000_000));
  expect(json.detail).toContain("nested more than 32 levels");
});
