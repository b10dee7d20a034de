/** Tests the permissions that routes require, and authentication by Basic, Bearer and cookie. */

import { once } from "node:events";
import { Agent, request } from "node:http";
import Fastify from "fastify";
import { expect, it } from "vitest";
import type { HttpContext } from "../../../../src/protocols/http/context.ts";
import { guardRoutes } from "../../../../src/protocols/http/routes/guarded-routes.ts";
import { RawConnection } from "../../../support/raw-http.ts";
import { as, closedHost, grant, type Headers, openHost, PASSWORD, user } from "./closed-host.ts";

const ANN = { user: "ann", password: PASSWORD };
const cookieIn = ({ headers }: Pick<Response, "headers">): string =>
  headers.get("set-cookie")?.split(";")[0] ?? "";

it("registering a route throws if the route does not declare who may call it", () => {
  const app = Fastify();
  guardRoutes(app, {} as HttpContext);
  expect(() => app.get("/new", async () => "")).toThrow("GET /new declares no requirement");
});

it("every non-public route rejects a client without credentials or permission, also for HEAD", async () => {
  const host = await closedHost();
  const paths: Record<string, object> = (await host.ask("GET /openapi.json")).json.paths;
  const passed: Record<string, string[]> = { 401: [], 403: [] };
  for (const [path, operations] of Object.entries(paths)) {
    const target = `${path.replace(/\{\w+\}/, "1")}${/\/(login|pull)$/.test(path) ? "" : "?topic=1&id=1"}`;
    for (const method of Object.keys(operations).map((name) => name.toUpperCase())) {
      for (const [refusal, headers] of [
        [401, {}],
        [403, as("bob")],
      ] as const) {
        const { status } = await host.ask(`${method} ${target}`, headers);
        if (status !== refusal) passed[refusal]?.push(`${method} ${path}`);
        if (method === "GET") expect(await host.outcome(`HEAD ${target}`, headers), path).toBe(status);
      }
    }
  }
  const open = [
    "GET /healthz",
    "GET /login",
    "GET /mqtt",
    "GET /openapi.json",
    "GET /readyz",
    "POST /logout",
  ];
  expect(passed[401]?.sort()).toEqual(open);
  // These routes reject an empty request before they check permissions. test/integration/access tests them with valid requests.
  const incomplete = [
    "POST /login",
    "POST /tickets",
    "POST /stream-key",
    "POST /streams",
    "POST /transactions",
    "DELETE /delayed",
    "DELETE /delayed/all",
    "GET /share/dead",
  ];
  expect(passed[403]?.sort()).toEqual(
    [
      ...open,
      ...incomplete,
      "GET /node",
      "GET /topics",
      "GET /tree",
      "GET /imported",
      "GET /delayed",
      "GET /pins",
      "PUT /pins",
    ].sort(),
  );
});

it("monitoring routes need a grant on $SYS/#, and protected responses are sent with no-store", async () => {
  const host = await closedHost([grant("ann", "read", "$SYS/#"), grant("bob", "read", "#")]);
  for (const path of ["/metrics", "/cluster", "/clients", "/sessions"]) {
    const { status, headers } = await host.ask(`GET ${path}`, as("ann"));
    expect([status, headers.get("cache-control")]).toEqual([200, "no-store"]);
    expect(await host.outcome(`GET ${path}`, as("bob"))).toBe("not_authorized");
  }
  expect((await host.admin("GET /topics/missing")).headers.get("cache-control")).toBe("no-store");
});

it("a node without users ignores credentials, and sends no Cache-Control header", async () => {
  const host = await openHost();
  const { status, headers } = await host.ask("POST /topics", { authorization: "Negotiate x" }, { name: "a" });
  expect([status, headers.get("cache-control"), host.lines]).toEqual([201, null, []]);
  expect((await host.ask("GET /login")).json).toMatchObject({ open: true, user: null, admin: true });
});

it("the common forms of the Authorization header are accepted, and browsers get no Basic challenge", async () => {
  const host = await closedHost([user("josé"), { op: "set-user", name: "bob", blocked: true }]);
  const cases: [Headers, unknown, string?][] = [
    [as("josé"), 200],
    [as("josé", PASSWORD, "latin1"), 200],
    [{ authorization: as("ann").authorization.replace("Basic", "basic ") }, 200],
    [as("ann", "wrong"), "login_failed", "Basic"],
    [as("bob"), "login_failed", "Basic"],
    [{ authorization: "Digest x" }, "login_failed", "Basic"],
    [{ authorization: "Bearer x" }, "login_failed", "Bearer"],
    [{ "user-agent": "Mozilla/5.0 (Windows NT 10.0) WindowsPowerShell/5.1" }, "login_required", "Basic"],
    [{ "user-agent": "Mozilla/5.0 (X11) Gecko/20100101 Firefox/128.0" }, "login_required", "Bearer"],
    [{ "sec-fetch-site": "same-origin" }, "login_required", "Bearer"],
  ];
  for (const [sent, expected, scheme] of cases) {
    const { outcome, headers } = await host.ask("GET /node", sent);
    expect([sent, outcome, headers.get("www-authenticate")?.split(" ")[0]]).toEqual([sent, expected, scheme]);
  }
  expect(await host.outcome("POST /login", {}, { ...ANN, user: "bob" })).toBe("login_failed");
});

it("requests of different users on one proxy connection are authenticated separately", async () => {
  const host = await closedHost([grant("ann", "write", "a")]);
  const proxy = await RawConnection.open(host.port);
  for (const [name, status] of [
    ["ann", 201],
    ["", 401],
    ["ann", 201],
    ["bob", 403],
  ] as const) {
    proxy.clear();
    proxy.sendHead(
      "POST /topics/a/messages HTTP/1.1",
      "Host: x",
      `Authorization: ${name && as(name).authorization}`,
    );
    expect(await proxy.untilWord("}")).toContain(`HTTP/1.1 ${status}`);
  }
});

it("a lagging node catches up before it denies a request, or uses its own access rules if there is no leader", async () => {
  const host = await closedHost();
  host.cluster.onBarrier = () => host.change(user("new"), grant("new", "write", "a"));
  expect(await host.outcome("POST /topics/a/messages", as("new"))).toBe(201);
  host.cluster.refusal = "no_leader";
  expect(await host.outcome("POST /topics/b/messages", as("new"))).toBe("not_authorized");
  expect(await host.outcome("POST /login", {}, ANN)).toBe(200);
});

it("the login cookie is HttpOnly, has a name per cluster, and is invalidated by a password change", async () => {
  const [host, other] = [await closedHost([grant("@everyone", "read", "a")]), await closedHost()];
  const login = await host.ask("POST /login", {}, ANN);
  expect(login.json).toEqual({ open: false, user: "ann", groups: [], admin: false, read: ["a"], write: [] });
  expect(login.headers.get("set-cookie")).toMatch(
    /^jangada-\w+=[^;]+; Max-Age=\d+; HttpOnly; SameSite=Strict$/,
  );
  for (const proxy of [{ "x-forwarded-proto": "https" }, { forwarded: "for=a;proto=https" }] as Headers[])
    expect((await host.ask("POST /login", proxy, ANN)).headers.get("set-cookie")).toMatch(/; Secure$/);
  const cookie = `theme=dark; ${cookieIn(await other.ask("POST /login", as("bob")))}; ${cookieIn(login)}`;
  expect((await host.ask("GET /login", { cookie })).json.user).toBe("ann");
  expect((await other.ask("GET /login", { cookie })).json.user).toBe("bob");
  expect(await host.outcome("POST /login", { cookie })).toBe("login_required");
  const logout = await host.ask("POST /logout", { cookie });
  expect(logout.headers.get("set-cookie")).toContain(`${cookieIn(login).split("=")[0]}=; Max-Age=0`);
  await host.admin("PATCH /access/users?name=ann", { generatePassword: true });
  expect((await host.ask("GET /login", { cookie })).json).toMatchObject({ user: null, read: ["a"] });
});

it("the login cookie is accepted from the node's own pages and listed origins, but not from origins allowed by '*'", async () => {
  const named = "https://app.example";
  const host = await closedHost([grant("ann", "write", "a")], { corsOrigins: ["*", "null", named] });
  const cookie = cookieIn(await host.ask("POST /login", {}, ANN));
  const cases: [Headers, number, string | null][] = [
    [{ origin: host.url }, 201, null],
    [{ origin: named }, 201, "true"],
    [{ origin: "https://other.example" }, 401, null],
    [{ origin: "https://other.example", ...as("ann") }, 201, null],
    [{ origin: "null" }, 401, null],
    [{ "sec-fetch-site": "same-site" }, 401, null],
  ];
  for (const [page, ...expected] of cases) {
    const { status, headers } = await host.ask("POST /topics/a/messages", { cookie, ...page });
    expect([page, status, headers.get("access-control-allow-credentials")]).toEqual([page, ...expected]);
  }
  expect(await host.outcome("POST /login", { origin: "https://other.example" }, ANN)).toBe("forbidden");
  const { status, headers } = await host.ask("OPTIONS /stream", {
    origin: named,
    "access-control-request-headers": "authorization",
  });
  expect([status, headers.get("access-control-allow-headers")]).toEqual([204, "authorization"]);
});

it("a cookie's value is rejected as Authorization, even on the connection that used the cookie", async () => {
  const host = await closedHost();
  const cookie = cookieIn(await host.ask("POST /login", {}, ANN));
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const statusOf = async (method: string, headers: Headers) =>
    (await once(request(`${host.url}/login`, { method, headers, agent }).end(), "response"))[0].resume()
      .statusCode;
  expect(await statusOf("GET", { cookie })).toBe(200);
  expect(await statusOf("POST", { authorization: cookie })).toBe(401);
  agent.destroy();
});

it("a logout whose commit times out clears the cookie, returns 504 and takes effect later", async () => {
  const host = await closedHost();
  const cookie = cookieIn(await host.ask("POST /login", {}, ANN));
  const commit = host.broker.holdCommits();
  const answer = host.ask("POST /logout", { cookie });
  await expect.poll(() => host.broker.commands.at(-1)?.kind).toBe("log-out");
  host.clock.advance(2_000);
  const { status, headers } = await answer;
  expect([status, headers.get("set-cookie")]).toEqual([504, expect.stringContaining("Max-Age=0")]);
  commit();
  await expect.poll(async () => (await host.ask("GET /login", { cookie })).json.user).toBeNull();
});
