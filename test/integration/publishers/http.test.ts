/** Tests the `publisher` permission, and the HTTP requests and commands that ask for publishers. */
import { expect, test } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { jangada } from "../cli/in-process.ts";
import { emptyFolder, inTerminal, needs } from "../cli/pseudo-terminal.ts";
import { PROGRAM } from "../cli/support.ts";
import { authorizationOf, type Login, ROOT, ROOT_PASSWORD, Stage, tokenLogin } from "./stage.ts";

function streamOf(stage: Stage, login: Login, path: string): Promise<StreamClient> {
  return autoClose(StreamClient.open(stage.node.url + path, authorizationOf(login)));
}

async function failure(...request: [Stage, ...Parameters<Stage["fetch"]>]): Promise<string> {
  const [stage, ...asked] = request;
  const response = await stage.fetch(...asked);
  return `${response.status} ${((await response.json()) as { detail?: string }).detail}`;
}

test("a filter needs the permission for all the topics that the client may read, and an open stream ends without it", async () => {
  const stage = await Stage.start();
  const ana = await tokenLogin("ana");
  const all = "topic=rooms/%23&publisher=true";
  await stage.grant("ana", "read", "rooms/a");
  expect(await stage.json(ana, "GET /login")).not.toHaveProperty("publisher");
  await stage.grant("ana", "publisher", "rooms/a", "secret");
  expect(await stage.json(ana, "GET /login")).toMatchObject({ publisher: ["rooms/a", "secret"] });
  // The permission reveals publishers, but no further messages.
  expect(await failure(stage, ana, "GET /messages?topic=secret&publisher=true")).toMatch(
    /^403 .* may not read/,
  );

  const narrowed = await streamOf(stage, ana, `/stream?${all}`);
  const plain = await streamOf(stage, ana, "/stream?topic=rooms/%23");
  await stage.grant("ana", "read,publisher", "rooms/b");
  await stage.publish("rooms/b");
  expect(JSON.parse((await narrowed.count(1)).data[0]!).publisher).toEqual({ user: "root" });

  await stage.grant("ana", "read", "rooms/c");
  await stage.publish("rooms/c");
  expect((await narrowed.ended()).text).not.toContain("rooms/c");
  for (const route of ["stream", "messages", "retained"])
    expect(await failure(stage, ana, `GET /${route}?${all}`)).toMatch(/^403 .*publishers of "rooms\/c"/);

  const single = await streamOf(stage, ana, "/topic/stream?topic=rooms/a&publisher=true");
  await stage.publish("rooms/a", "before");
  // A single topic's stream has records instead of raw payloads if it asks for publishers.
  expect(JSON.parse((await single.count(1)).data[0]!)).toMatchObject({ publisher: { user: "root" } });
  await stage.revoke("ana", "publisher", "rooms/a");
  await stage.publish("rooms/a", "after");
  expect((await single.ended()).text).not.toContain("after");
  expect((await plain.count(4)).text).not.toContain("root");

  const etag = (await stage.ok(ana, "GET /topic/retained?topic=rooms/a")).headers.get("etag");
  const request = "GET /topic/retained?topic=rooms/a&publisher=true";
  expect((await stage.fetch(ana, request, undefined, { "if-none-match": etag })).status).toBe(403);
  expect(await failure(stage, ROOT, `GET /stream?${all}&format=raw`)).toMatch(/^400 .*only payloads/);
});

test("a read ignores and reports a program's own ?publisher=acme, as release 1.1.0 did", async () => {
  const stage = await Stage.start();
  await stage.publish("a");
  const ticket = await stage.json<{ url: string }>(ROOT, "POST /tickets", { topics: ["a"] });
  const pages = [
    "/messages?topic=a",
    "/topic/messages?topic=a",
    "/retained?topic=a",
    "/topic/retained?topic=a",
  ];
  for (const path of pages) {
    const response = await stage.ok(ROOT, `GET ${path}&publisher=acme`);
    expect(response.headers.get("jangada-unknown-parameters"), path).toBe("publisher");
    expect(response.headers.get("jangada-publisher"), path).toBeNull();
    expect(await response.text(), path).not.toContain("root");
  }
  for (const [login, path] of [
    [ROOT, "/stream?topic=a"],
    [null, ticket.url.replace(stage.node.url, "")],
  ] as const) {
    const stream = await streamOf(stage, login, `${path}&retained=true&publisher=acme`);
    expect((await stream.count(1)).text, path).not.toContain("root");
  }
  await stage.json(ROOT, "PUT /consumers/work", { filters: ["a"] });
  await stage.ok(ROOT, "POST /consumers/work/pull?wait=0&publisher=acme");
  // This route has always refused unknown parameters.
  await expect(stage.ok(ROOT, "POST /stream?publisher=acme", { topics: [{ topic: "a" }] })).rejects.toThrow(
    /^400 .*true or false/,
  );
});

test("a token's grants give the permission to that token and its tickets, and a ticket's holder cannot add it", async () => {
  const stage = await Stage.start({ corsOrigins: ["https://app.example"] });
  const grants = ["read", "publisher"].map((right) => ({ right, filter: "m/#" }));
  const granted = await tokenLogin("ana", { grants });
  const ticket = async (login: Login, publisher?: boolean): Promise<string> =>
    (await stage.json<{ url: string }>(login, "POST /tickets", { topics: ["m/new"], publisher })).url;
  await stage.publish("m/new");

  const shown = await autoClose(StreamClient.open(`${await ticket(granted, true)}&last=1&publisher=true`));
  expect(JSON.parse((await shown.count(1)).data[0]!).publisher).toEqual({ user: "root" });
  await expect(ticket(await tokenLogin("ana", { grants: grants.slice(0, 1) }), true)).rejects.toThrow(/^403/);
  await expect(StreamClient.open(`${await ticket(ROOT)}&publisher=true`)).rejects.toThrow(
    /^403.*ticket decides/,
  );

  const exposed = async (query: string) => {
    const request = `GET /topic/retained/payload?topic=m/new${query}`;
    const { headers } = await stage.ok(granted, request, undefined, { origin: "https://app.example" });
    return headers.get("access-control-expose-headers");
  };
  expect(await exposed("&publisher=true")).toBe(`${await exposed("")}, Jangada-Publisher`);
});

test("a webhook gets null once its user loses the permission, and other consumers refuse the setting", async () => {
  const stage = await Stage.start();
  const { url, calls } = await receiver();
  await stage.grant("ana", "read,publisher", "a");
  await stage.json(ROOT, "PUT /consumers/hook", { filters: ["a"], to: url, as: "ana", publisher: true });
  expect(await stage.json(ROOT, "PATCH /consumers/hook", { maxOpen: 2 })).toMatchObject({ publisher: true });
  await stage.publish("a");
  await eventually(() => expect(calls).toHaveLength(1));
  await stage.revoke("ana", "publisher", "a");
  await stage.publish("a");
  await eventually(() => expect(calls).toHaveLength(2));
  expect(calls.map(({ body }) => JSON.parse(String(body)).publisher)).toEqual([{ user: "root" }, null]);

  const refused = (settings: object) =>
    failure(stage, ROOT, "PUT /consumers/other", { filters: ["a"], publisher: true, ...settings });
  expect(await refused({})).toMatch(/^400 publisher: only a webhook/);
  expect(await refused({ to: "mqtt://127.0.0.1:1" })).toMatch(/^400 publisher: only a webhook/);
  expect(await refused({ to: `${url}/alarms`, preset: "ntfy" })).toMatch(/^400 publisher: .* preset/);
});

test("jangada history prints publishers on request, and a name or payload cannot imitate another line", async () => {
  const stage = await Stage.start();
  const env = { JANGADA_URL: stage.node.url, JANGADA_USER: "root", JANGADA_PASSWORD: ROOT_PASSWORD };
  const said = async (line: string) => (await jangada(line, env)).out;
  await said("grant @users read,write,publisher m/#");
  expect(await said("access why ana publisher m/+")).toMatch(/^allowed: granted to @users/);
  const client = await stage.connect(await tokenLogin("the broker\u202e"), { clientId: "c-1" });
  await client.publishAsync("m/new", "hi\nuser root: bye", { qos: 1 });

  expect(await said("history m/# --publisher")).toBe(
    'unknown publisher: old\nuser "the broker\\u{202e}", client c-1: hi\n  user root: bye\n',
  );
  expect(await said("history m/old --format '%t by %w'")).toBe("m/old by unknown publisher\n");
  expect(JSON.parse(await said("history m/new --json --publisher")).publisher.clientId).toBe("c-1");
  expect(JSON.parse(await said("history m/new --json"))).not.toHaveProperty("publisher");
  expect(await said("history m/new")).toBe("hi\nuser root: bye\n");
});

test("in a terminal, jangada history shows publishers to an administrator, and plain payloads to others", async (context) => {
  needs(context, "script");
  const stage = await Stage.start();
  await stage.grant("@anonymous", "read", "a");
  await stage.publish("a", "hello");
  const screen = (env: Record<string, string>) =>
    inTerminal(
      [process.execPath, PROGRAM, "history", "a", "--url", stage.node.url],
      emptyFolder(),
      env,
    ).shows("hello\n");
  const screens = [screen({ JANGADA_USER: "root", JANGADA_PASSWORD: ROOT_PASSWORD }), screen({})];
  expect(await Promise.all(screens)).toEqual(["user root: hello\n", "hello\n"]);
});
