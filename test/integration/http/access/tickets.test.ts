/** Tests POST /tickets, which issues a URL that opens one stream without a login, and what that URL gives access to. */
import { describe, expect, it } from "vitest";
import type { AccessChange } from "../../../../src/base/access/model.ts";
import { autoClose } from "../../../support/cleanup.ts";
import { RawConnection } from "../../../support/raw-http.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import {
  as,
  bearer,
  closedHost,
  grant,
  type Headers,
  ISSUER,
  limit,
  openHost,
  revoke,
  user,
} from "./closed-host.ts";

type Host = Awaited<ReturnType<typeof openHost>>;

const HOUR_MS = 3_600_000;
const ANN = as("ann");
const NEWS = { topics: ["ann/news"] };
const ONLINE = { ...NEWS, presence: "online/ann" };
const ELSEWHERE = { origin: "https://pages.example", "sec-fetch-site": "cross-site" };
const RULES: AccessChange[] = [
  grant("@users", "read", "%u/#"),
  grant("@users", "write", "%u/#"),
  grant("@users", "write", "online/%u"),
  { op: "set-issuer", name: "idp", settings: JSON.stringify(ISSUER) },
];

async function ticketOf(host: Host, headers: Headers, body: object = NEWS) {
  const { status, json } = await host.ask("POST /tickets", headers, body);
  expect(status, json.detail).toBe(201);
  const url: string = json.url;
  const value = new URL(url).searchParams.get("ticket") ?? "";
  return { url, value, expires: json.expires, get: `GET /stream?ticket=${value}` };
}

async function follow(url: string, headers?: Headers): Promise<StreamClient> {
  return autoClose(StreamClient.open(url, headers));
}

async function cookieOf(host: Host, headers: Headers): Promise<{ cookie: string }> {
  return { cookie: (await host.ask("POST /login", headers)).headers.get("set-cookie")?.split(";")[0] ?? "" };
}

async function publish(host: Host, ...topics: string[]): Promise<void> {
  for (const topic of topics)
    expect((await host.admin(`POST /topic/messages?topic=${topic}`, "1")).status).toBe(201);
}

const topicsOf = ({ data }: StreamClient): string[] => data.map((text) => JSON.parse(text).topic);

describe("a stream ticket's URL", () => {
  it("streams only the ticket's filters, and resumes after a reconnect", async () => {
    const host = await closedHost(RULES);
    const { url } = await ticketOf(host, ANN, { topics: ["ann/+/a", "ann/b c&topic=é/#"] });
    expect(url).toMatch(new RegExp(`^${host.url}/stream\\?ticket=[\\w.-]{1,300}$`));
    const first = await follow(url);
    await publish(host, "ann/other", "ann/1/a", encodeURIComponent("ann/b c&topic=é/2"));
    expect(topicsOf(await first.count(2))).toEqual(["ann/1/a", "ann/b c&topic=é/2"]);
    await publish(host, "bob/2/a", "ann/2/a");
    const again = await follow(`${url}&from=earliest&_=1`, { "last-event-id": first.events[1]?.id ?? "" });
    expect(topicsOf(await again.count(1))).toEqual(["ann/2/a"]);
    expect(topicsOf(await (await follow(`${url}&from=earliest`)).count(3))).toHaveLength(3);
    expect(again.response.headers.get("jangada-unknown-parameters")).toBeNull();
    expect(again.response.headers.get("cache-control")).toContain("no-store");
  });

  it("streams only the part of a filter that its user may read", async () => {
    const host = await closedHost(RULES);
    const stream = await follow((await ticketOf(host, ANN, { topics: ["#"] })).url, as("root"));
    await publish(host, "bob/a", "ann/a");
    expect(topicsOf(await stream.count(1))).toEqual(["ann/a"]);
  });

  it("ignores a cookie or Authorization, and does not authenticate later requests on the connection", async () => {
    const host = await closedHost(RULES);
    const { url, get } = await ticketOf(host, ANN);
    for (const beside of [
      as("bob"),
      as("ann", "wrong"),
      { authorization: "?" },
      await cookieOf(host, as("root")),
    ])
      await follow(url, beside);
    expect((await host.admin("GET /clients")).json.clients).toMatchObject(Array(4).fill({ user: "ann" }));
    expect(await host.outcome(`${get}&topic=bob/a`, as("root"))).toBe("not_authorized");
    for (const ticket of ["ticket=", "ticket", "topic=ann/a&ticket=jgt1_x"])
      expect(await host.outcome(`GET /stream?${ticket}`, as("root"))).toBe("login_failed");

    const connection = await autoClose(RawConnection.open(Number(new URL(url).port)));
    for (const target of [get.slice(4), "/stream?topic=ann/news"])
      connection.send(`HEAD ${target} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    await expect
      .poll(() => connection.text.match(/^HTTP\/1.1 \d+/gm))
      .toEqual(["HTTP/1.1 200", "HTTP/1.1 401"]);
  });

  it.each([[[]], [["*"]], [["https://named.example"]]])(
    "can be read from any origin, even if it returns an error, with --cors-origins %j",
    async (corsOrigins: string[]) => {
      const host = await closedHost(RULES, { corsOrigins });
      const { url, get } = await ticketOf(host, ANN);
      const asks = { ...ELSEWHERE, "access-control-request-headers": "last-event-id" };
      const preflight = await host.ask(get.replace("GET", "OPTIONS"), asks);
      expect(preflight.headers.get("access-control-allow-headers")).toBe("last-event-id");
      const answers = [
        (await follow(url, ELSEWHERE)).response,
        await host.ask(`${get}x`, ELSEWHERE),
        preflight,
      ];
      for (const { headers } of answers) {
        expect(headers.get("access-control-allow-origin")).toBe(ELSEWHERE.origin);
        expect(headers.get("access-control-allow-credentials")).toBe("true");
      }
      for (const line of ["GET /stream?topic=a", "GET /topics?ticket=1", "OPTIONS /tickets?ticket=1"])
        expect((await host.ask(line, ELSEWHERE)).headers.get("access-control-allow-credentials")).toBeNull();
    },
  );

  it.each([
    [{ "x-forwarded-proto": "https", "x-forwarded-prefix": "/jangada/" }, "https://HOST/jangada"],
    [
      { "x-forwarded-host": "a.example:8443, inner", "x-forwarded-proto": "https, http" },
      "https://a.example:8443",
    ],
    [{ forwarded: 'for=x;host="[::1]:81";proto=https, host=inner;proto=http' }, "https://[::1]:81"],
    [{ "x-forwarded-host": 'a.example/"><', "x-forwarded-proto": "javascript" }, "http://HOST"],
    [{ origin: "https://named.example" }, "http://HOST"],
  ])("with the request headers %j gives a stream that begins with %s", async (headers, start) => {
    const host = await closedHost(RULES, { corsOrigins: ["https://named.example"] });
    const { url, value } = await ticketOf(host, { ...ANN, ...headers });
    expect(url).toBe(`${start.replace("HOST", new URL(host.url).host)}/stream?ticket=${value}`);
  });

  it("counts against its user's limits", async () => {
    const host = await closedHost([...RULES, limit("ann", { connections: 1 })]);
    const { url, get } = await ticketOf(host, ANN);
    await follow(url);
    expect(await host.outcome(get)).toBe("quota_exceeded");
    expect(await host.outcome("GET /stream?topic=ann/a", ANN)).toBe("quota_exceeded");
  });
});

describe("a ticket is refused", () => {
  it("when any character is altered, when it is cut short, and in another cluster", async () => {
    const host = await closedHost(RULES);
    const { value, get } = await ticketOf(host, ANN);
    const altered = [...value].map(
      (one, at) => value.slice(0, at) + (one === "A" ? "B" : "A") + value.slice(at + 1),
    );
    for (const other of [
      ...altered,
      value.slice(0, -1),
      value.split(".")[0],
      `${value}.`,
      `${value}.AAAAAAAAAAA`,
    ])
      expect(await host.outcome(`GET /stream?ticket=${other}`), other).toBe("login_failed");
    for (const foreign of [await closedHost(RULES), await openHost()])
      expect(await foreign.outcome(get)).toBe("login_failed");
    expect((await host.ask(`${get}?from=earliest`)).json.detail).toContain("with &, not ?");
    expect(await host.outcome(`${get}&ticket=${value}`)).toBe("invalid_request");
  });

  it("if the client adds a filter or a presence to the URL, even one that the ticket's user is allowed", async () => {
    const host = await closedHost(RULES);
    const plain = await ticketOf(host, ANN);
    const fixed = await ticketOf(host, ANN, { presence: { topic: "online/ann", info: "Ann", grace: 0 } });
    for (const more of ["topic=ann/other", "%74opic=ann/other", "topic", "presence=ann/here"])
      for (const { get } of [plain, fixed])
        expect(await host.outcome(`${get}&${more}`), more).toBe("not_authorized");
    for (const more of ["info=Bob", "grace=600"])
      expect(await host.outcome(`${fixed.get}&${more}`)).toBe("not_authorized");
  });

  it("on every route but GET /stream, even where no credentials are needed", async () => {
    const host = await closedHost(RULES);
    const { value } = await ticketOf(host, ANN);
    const paths: Record<string, object> = (await host.ask("GET /openapi.json")).json.paths;
    const lines = Object.entries(paths).flatMap(([path, operations]) =>
      Object.keys(operations).map(
        (method) => `${method.toUpperCase()} ${path.replace(/\{\w+\}/, "ann%2Fnews")}`,
      ),
    );
    expect(lines).toContain("POST /topics/{topic}/messages".replace("{topic}", "ann%2Fnews"));
    for (const line of lines.filter((one) => one !== "GET /stream"))
      expect(await host.outcome(`${line}?topic=ann/news&id=1&ticket=${value}`), line).toBe("login_failed");
    const open = await openHost();
    const ofOpen = await ticketOf(open, {});
    expect(await open.outcome(`POST /topics/a/messages?ticket=${ofOpen.value}`, {}, "1")).toBe(
      "login_failed",
    );
    expect(await open.outcome("POST /topics/a/messages?ticket=ST-17", {}, "1")).toBe(201);
  });

  it("as a token, a password or a cookie, and a cookie is refused as a ticket", async () => {
    const host = await closedHost(RULES);
    const { value } = await ticketOf(host, ANN);
    const [name, cookie] = (await cookieOf(host, ANN)).cookie.split("=");
    const bare = value.slice("jgt1_".length);
    for (const secret of [value, bare])
      for (const headers of [
        { authorization: `Bearer ${secret}` },
        as("ann", secret),
        { cookie: `${name}=${secret}` },
      ])
        for (const line of [
          "GET /stream?topic=ann/news",
          "POST /topics/ann%2Fnews/messages",
          "POST /tickets",
        ])
          expect((await host.ask(line, headers)).status).toBe(401);
    for (const secret of [cookie, `jgt1_${cookie}`])
      expect(await host.outcome(`GET /stream?ticket=${secret}`)).toBe("login_failed");
  });
});

describe("a ticket and its stream end", () => {
  it("after a day, after the requested time, or when the token or cookie expires", async () => {
    const host = await closedHost(RULES);
    const startMs = host.clock.nowMs();
    const week = { ...NEWS, expiresSeconds: 7 * 24 * 3_600 };
    const tickets = [
      await ticketOf(host, ANN, { ...NEWS, expiresSeconds: 3_600 }),
      await ticketOf(host, bearer("tom", startMs + 2 * HOUR_MS), { ...week, topics: ["tom/a"] }),
      await ticketOf(host, await cookieOf(host, ANN), week),
      await ticketOf(host, ANN),
    ];
    const hours = ({ expires }: { expires: number }): number => (expires - startMs) / HOUR_MS;
    expect([...tickets, await ticketOf(host, ANN, week)].map(hours)).toEqual([1, 2, 12, 24, 168]);
    for (const { url, get, expires } of tickets) {
      host.clock.advance(expires - 1 - host.clock.nowMs());
      const stream = await follow(url);
      host.clock.advance(1);
      await stream.ended();
      expect((await host.ask(get)).json).toMatchObject({
        status: 401,
        detail: expect.stringContaining("expired"),
      });
    }
  });

  it.each<[string, AccessChange, string]>([
    ["a new password", { op: "set-user", name: "ann", password: "another hash" }, "login_failed"],
    ["a block", { op: "set-user", name: "ann", blocked: true }, "login_failed"],
    ["the user's removal", { op: "remove-user", name: "ann" }, "login_failed"],
    ["a revoked read permission", revoke("@users", "read", "%u/#"), "not_authorized"],
    ["a revoked permission for the presence topic", revoke("@users", "write", "online/%u"), "not_authorized"],
  ])("after %s", async (_, change, code) => {
    const host = await closedHost(RULES);
    const { url, get } = await ticketOf(host, ANN, ONLINE);
    const stream = await follow(url);
    host.change(change);
    await publish(host, "ann/news");
    expect((await stream.ended()).data).toEqual([]);
    expect(await host.outcome(get)).toBe(code);
  });

  it("when the login that issued the ticket logs out, while the user's other tickets stay valid", async () => {
    const host = await closedHost(RULES);
    const cookie = await cookieOf(host, ANN);
    const [ended, other] = [await ticketOf(host, cookie), await ticketOf(host, await cookieOf(host, ANN))];
    const stream = await follow(ended.url);
    expect(await host.outcome("POST /logout", cookie)).toBe(204);
    await stream.ended();
    expect(await host.outcome(ended.get)).toBe("login_failed");
    await follow(other.url);
  });

  it("on a node without users, when the ticket expires or the first user is created", async () => {
    const host = await openHost();
    const [brief, { url, get }] = await Promise.all([
      ticketOf(host, {}, { ...NEWS, expiresSeconds: 1 }),
      ticketOf(host, {}),
    ]);
    const [short, long] = [await follow(brief.url), await follow(url)];
    host.clock.advance(1_000);
    await short.ended();
    await publish(host, "ann/other", "ann/news");
    expect(topicsOf(await long.count(1))).toEqual(["ann/news"]);
    expect(await host.outcome(`${get}&topic=a`)).toBe("not_authorized");
    expect((await host.ask("GET /login")).json.open).toBe(true);
    host.change(user("root"), grant("@everyone", "read", "#"));
    await long.ended();
    expect(await host.outcome(get)).toBe("login_failed");
  });
});

describe("POST /tickets", () => {
  it("refuses topics that the user may not read or write", async () => {
    const host = await closedHost([...RULES, grant("@everyone", "read", "public")]);
    const detailOf = async (headers: Headers, body: object) =>
      (await host.ask("POST /tickets", headers, body)).json.detail;
    expect(await detailOf(ANN, { topics: ["ann/a", "bob/#"] })).toContain('"ann" may not read "bob/#"');
    expect(await detailOf(ANN, { ...NEWS, presence: "online/bob" })).toContain('may not write "online/bob"');
    expect(await host.outcome("POST /tickets", {}, NEWS)).toBe("login_required");
    await follow((await ticketOf(host, {}, { topics: ["public"] })).url);
  });

  it("names the cause of an invalid value", async () => {
    const host = await closedHost(RULES);
    const many = (count: number, length: number) =>
      Array.from({ length: count }, (_, at) => `ann/${at}`.padEnd(length, "x"));
    const presence = (more: object) => ({ presence: { topic: "online/ann", ...more } });
    const cases: [body: unknown, cause: string][] = [
      ["", "not JSON"],
      [{}, "topics: must be a list"],
      [{ topics: "ann/a" }, "topics: must be a list"],
      [{ topics: [7] }, "topics.0"],
      [{ topic: ["ann/a"] }, '"topic"'],
      [{ topics: ["ann/#/a"] }, "filter"],
      [{ topics: ["ann/\ud800"] }, "filter"],
      [{ topics: ["$share/a/ann/a"] }, "cannot join a shared subscription"],
      [{ topics: many(1_001, 8) }, "at most 1000 filters"],
      [{ topics: many(8, 1_000) }, "fewer or shorter filters"],
      [{ presence: "online/+" }, "presence is one topic"],
      [{ presence: "" }, "presence is one topic"],
      [{ presence: true }, "presence: must be a topic, or {topic, info, grace}"],
      [{ presence: { info: "Ann" } }, "presence.topic"],
      [presence({ info: { name: "Ann" } }), "presence.info: must be text"],
      [presence({ info: "x".repeat(1_025) }), "presence.info is text of at most 1024 bytes"],
      [presence({ grace: -1 }), "presence.grace is a number of seconds"],
      [presence({ name: "Ann" }), '"name"'],
      ...[0, -1, 1.5, "60", 604_801].map((expiresSeconds): [unknown, string] => [
        { ...NEWS, expiresSeconds },
        "expiresSeconds: must be a whole number from 1 to 604800",
      ]),
    ];
    for (const [body, cause] of cases)
      expect
        .soft((await host.ask("POST /tickets", ANN, body)).json)
        .toMatchObject({ status: 400, detail: expect.stringContaining(cause) });
    await follow(
      (await ticketOf(host, ANN, { topics: many(64, 60), presence: null, expiresSeconds: null })).url,
    );
  });
});

describe("/login", () => {
  it.each([
    [ELSEWHERE, true],
    [{ ...ELSEWHERE, "sec-fetch-site": "same-site" }, false],
    // Over plain HTTP a browser sends Origin but no Sec-Fetch-Site.
    [{ origin: "http://pages.example" }, true],
    [{ origin: "http://pages.example", "x-forwarded-host": "broker.pages.example:8080" }, false],
    [{ origin: "http://127.0.0.1:5173" }, false],
    [{}, false],
  ])(
    "with the headers %j, warns that the browser will not send the login cookie back: %s",
    async (headers, warns) => {
      const corsOrigins = ["https://pages.example", "http://pages.example", "http://127.0.0.1:5173"];
      for (const host of [await closedHost([], { corsOrigins }), await openHost({ corsOrigins })])
        for (const line of ["POST /login", "GET /login"]) {
          const { status, json } = await host.ask(line, { ...ANN, ...headers });
          expect([status, /not send the login cookie.*POST \/tickets/.test(json.warning)]).toEqual([
            200,
            warns,
          ]);
        }
    },
  );

  it.each([[[]], [["*"]]])(
    "refuses a page of another origin and suggests stream tickets instead, with --cors-origins %j",
    async (corsOrigins: string[]) => {
      const host = await closedHost([], { corsOrigins });
      const { json } = await host.ask("POST /login", { ...ANN, ...ELSEWHERE });
      expect(json).toMatchObject({ code: "forbidden", detail: expect.stringContaining("POST /tickets") });
    },
  );
});
