/** Sends the largest possible requests to every route of /openapi.json, on a node with much data and a heap of 256 MiB. */
import { setMaxListeners } from "node:events";
import { gzipSync } from "node:zlib";
import { connectAsync } from "mqtt";
import { expect, it } from "vitest";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import { connectPacket } from "../../../load/lib/mqtt-packets.ts";
import { sample } from "../../support/effort.ts";
import {
  bodiesOf,
  GROUP,
  least,
  NAME,
  type Operation,
  operationsOf,
  targetOf,
  variantsOf,
} from "./requests.ts";
import {
  type Asked,
  ask,
  begin,
  CALLERS,
  converse,
  MIB,
  type Role,
  retain,
  type Stage,
  staged,
  subscribe,
  times,
} from "./stage.ts";

type Headers = NonNullable<Asked["headers"]>;

interface Filled extends Stage {
  readonly admin: Headers;
  /** The credentials of a user without any grant. */
  readonly stranger: Headers;
  /** The id of a large dead letter. */
  readonly job: string;
}

/** A payload of control characters, which takes twelve times its size in the heap once it is encoded as JSON. */
const CONTROLS = `€${"\x01".repeat(MIB - 3)}`;
const PAYLOAD = sample("x".repeat(MIB / 8), CONTROLS);
const long = (at: number, length: number): string => `many/${at}/`.padEnd(length, "x");

async function filled(stage: Stage): Promise<Filled> {
  const { front } = stage;
  const root = await Administrator.first(front.http);
  const admin = { authorization: basic(root.account) };
  const stranger = { authorization: basic(await root.addUser("stranger")) };
  const put = async (path: string, json: object): Promise<void> => {
    const { status, text } = await ask(front, {
      method: "PUT",
      path,
      headers: admin,
      body: JSON.stringify(json),
    });
    expect(Math.floor(status / 100), text.slice(0, 300)).toBe(2);
  };
  const send = async (id: string, packets: readonly Buffer[]): Promise<void> => {
    const { answers } = await converse(front, [connectPacket(id, false, root.account), ...packets]);
    expect(answers.length).toBe(1 + packets.length);
  };
  const names = [NAME, ...times(sample(1_000, 30_000), (at) => `user-${at}`)];
  await put("/access", {
    users: [{ name: "root", groups: ["@admins"] }, ...["stranger", ...names].map((name) => ({ name }))],
    grants: names.map((to, at) => ({ to, right: "read", filter: long(at, 100) })),
    deny: names.slice(0, 1_000).map((to, at) => ({ to, right: "write", filter: long(at, 100) })),
    limits: names.map((to) => ({ to, connections: 100 })),
  });
  const keys = [{ kty: "oct", k: "k".repeat(43) }];
  await put(`/access/issuers?name=${NAME}`, { audience: "a", algorithms: ["HS256"], keys });
  const revoke = async (at: number): Promise<void> => {
    const body = JSON.stringify({ issuer: NAME, id: long(at, 1_000) });
    const { status } = await ask(front, {
      method: "POST",
      path: "/access/revocations",
      headers: admin,
      body,
    });
    expect(status).toBe(201);
  };
  for (let at = 0; at < sample(100, 1_000); at += 50) await Promise.all(times(50, (nth) => revoke(at + nth)));
  const certificates = times(1_000, (at) => ({
    issuer: `CN=${"c".repeat(250)}`,
    serial: `0x${at}`.padEnd(128, "A"),
  }));
  const path = "/access/revoked-certificates";
  expect(
    (await ask(front, { method: "POST", path, headers: admin, body: JSON.stringify({ certificates }) }))
      .status,
  ).toBe(201);
  await put(`/consumers/${NAME}`, { filters: ["#"] });
  for (let at = 0; at < sample(5, 100); at += 1)
    await put(`/consumers/c${at}`, { filters: times(64, (nth) => long(nth, 999)) });
  for (const filter of [NAME, ...times(sample(5, 200), (at) => long(at, 1_000))])
    await put(`/retention?filter=${filter}`, { age: "1d" });
  for (const filter of [NAME, ...times(sample(5, 40), (at) => `checked/${long(at, 990)}`)])
    await put(`/schemas?filter=${filter}`, { description: "x".repeat(65_000) });
  await put(`/alarms/${NAME}`, { filter: `${NAME}/#`, when: "!= 1" });
  await send("publisher", [
    ...times(8, () => retain(NAME, PAYLOAD)),
    ...times(7, (at) => retain(`${NAME}/${at}`, PAYLOAD)),
    ...times(sample(1_000, 12_000), (at) => retain(long(at, 1_000))),
    ...times(sample(200, 1_000), (at) => retain(`$delayed/86400/${long(at, 900)}`)),
  ]);
  await send(NAME, [subscribe(times(sample(2_000, 40_000), (at) => long(at, 80)))]);
  await put(`/shares?name=${NAME}`, { order: "topic" });
  await send("worker", [subscribe(times(sample(500, 5_000), (at) => `$share/s${at % 50}/${long(at, 900)}`))]);
  await Promise.all(times(sample(50, 1_000), (at) => send(long(at, 250), [])));
  await put(`/share?group=${encodeURIComponent(GROUP)}`, { from: "earliest" });
  await refuseFirstMessages(stage, root.account, admin);
  return { ...stage, admin, stranger, job: await failLargeJobs(stage, admin) };
}

/** Makes dead letters of the group's first messages. The consumer's failed jobs have the same ids. */
async function refuseFirstMessages({ front }: Stage, account: Account, headers: Headers): Promise<void> {
  let refused = 0;
  const worker = await connectAsync(`mqtt://${front.mqtt.host}:${front.mqtt.port}`, {
    username: account.name,
    password: account.password,
    protocolVersion: 5,
    reconnectPeriod: 0,
    properties: { receiveMaximum: 1 },
    customHandleAcks: (_topic, _payload, _packet, respond) => void (refused++ < 8 && respond(0x99)),
  });
  await worker.subscribeAsync(GROUP, { qos: 1 });
  const path = `/share?group=${encodeURIComponent(GROUP)}`;
  await expect
    .poll(async () => JSON.parse((await ask(front, { method: "GET", path, headers })).text).dead)
    .toBe(8);
  await worker.endAsync(true);
}

/** Fails half of the consumer's first jobs, and makes the other half dead letters. Returns the id of the last one. */
async function failLargeJobs({ front }: Stage, headers: Headers): Promise<string> {
  const post = async (act: string, json: object = {}) => {
    const path = `/consumers/${NAME}/${act}`;
    return JSON.parse((await ask(front, { method: "POST", path, headers, body: JSON.stringify(json) })).text);
  };
  let id = "";
  for (let at = 0; at < 8; at += 1) {
    const [job] = (await post("pull?max=1&wait=20")).messages;
    const answer = { receipt: job.receipt, reason: "x".repeat(2_000) };
    await post("ack", at % 2 === 0 ? { retry: [{ ...answer, afterSeconds: 86_400 }] } : { dead: [answer] });
    id = job.id;
  }
  return id;
}

/** Whether a status is acceptable. The node may be busy or full, but must not have an internal error. */
function isAnswer(status: number): boolean {
  return (status >= 200 && status < 500) || [503, 504, 507].includes(status);
}

/** In a quick run, a caller disconnects after reading this many bytes of its response, to save time. */
const ENOUGH_BYTES = sample(2 * MIB, Number.POSITIVE_INFINITY);

async function askForMost({ front, admin, assertAlive }: Filled, operation: Operation): Promise<void> {
  const { method, path, requestBody, responses } = operation;
  const [content] = Object.values(requestBody?.content ?? {});
  const body = content === undefined ? "" : JSON.stringify(least(content.schema));
  const leaving = new AbortController();
  const { signal } = leaving;
  setMaxListeners(0, signal);
  const statuses: number[] = [];
  let bytes = 0;
  const call = async (caller: number): Promise<void> => {
    const answer = await begin(front, {
      method,
      path: targetOf(operation, caller),
      headers: admin,
      body,
      signal,
    });
    if (signal.aborted) return;
    statuses.push(answer?.statusCode ?? 0);
    // Do not read event streams, or the first caller's response, so that the node has to hold them in memory.
    const length = Number(answer?.headers["content-length"] ?? 0);
    if (caller > 0 && length > 0) answer?.resume();
    bytes += length;
    if (bytes > ENOUGH_BYTES) leaving.abort();
  };
  await Promise.all(times(CALLERS, call));
  const name = `${CALLERS} callers of ${method} ${path}`;
  await assertAlive(name);
  leaving.abort();
  expect
    .soft(
      statuses.filter((status) => !isAnswer(status)),
      name,
    )
    .toEqual([]);
  if (method !== "GET" || !("200" in responses) || statuses.includes(200)) return;
  // No caller got a 200. That is acceptable only if the node was busy (503), and the same request succeeds when it is sent alone.
  expect(statuses, name).toContain(503);
  const alone = async () =>
    (await begin(front, { method, path: targetOf(operation), headers: admin }))?.destroy().statusCode;
  await expect.poll(alone, { message: name }).toBe(200);
}

async function sendMost(
  { front, admin, stranger, assertAlive }: Filled,
  operation: Operation,
): Promise<void> {
  const { method, parameters = [], requestBody } = operation;
  const path = targetOf(operation);
  for (const [type, { schema }] of Object.entries(requestBody?.content ?? { "text/plain": { schema: {} } })) {
    const send = (body: string | Buffer, headers: Headers) =>
      ask(front, { method, path, body, headers: { "content-type": type, ...headers } });
    const check = async (what: string, body: string | Buffer, headers: Headers): Promise<number> => {
      const name = `${method} ${path} with ${what}`;
      const { status, text } = await send(body, headers);
      if (!isAnswer(status)) await assertAlive(name);
      expect.soft(status, `${name}: ${text.slice(0, 200)}`).toSatisfy(isAnswer);
      return status;
    };
    const tooLarge = await send("x", { ...admin, "content-length": 2 ** 32 });
    expect(tooLarge.status, `${method} ${path}: ${tooLarge.text}`).toBe(413);
    if (requestBody === undefined) continue;
    const bytesMax = Number(/at most (\d+) bytes/.exec(tooLarge.text)![1]);
    for (const [what, text] of bodiesOf(schema, bytesMax)) {
      const body = Buffer.from(text);
      for (const headers of sample(what.includes(" at body") ? [stranger] : [], [stranger, {}])) {
        const status = await check(`${what}, without a right`, body, headers);
        // Only a caller with permission can make the node read a large body.
        expect
          .soft(body.length > 65_536 ? [401, 403] : [400, 401, 403, 415], `${path}: ${what}`)
          .toContain(status);
      }
      await check(what, body, admin);
    }
    for (const { name } of parameters.filter((parameter) => parameter.in === "header"))
      await check(`many lines and a long ${name}`, "1\n".repeat(10_000), {
        ...admin,
        [name]: "x".repeat(15_000),
      });
    const [[what, body] = ["", ""]] = bodiesOf(schema, bytesMax);
    const packed = gzipSync(body, { level: 1 });
    const senders = Math.min(CALLERS, sample(Math.ceil((8 * MIB) / body.length), CALLERS));
    await Promise.all(
      times(senders, () => check(`${what}, packed`, packed, { ...admin, "content-encoding": "gzip" })),
    );
    await assertAlive(`the bodies of ${method} ${path}`);
  }
}

it.each(sample<Role[]>(["member"], ["member", "edge", "worker"]))(
  "no request, however large, crashes the %s",
  { timeout: sample(600_000, 3_600_000) },
  async (role) => {
    const node = await filled(await staged(role));
    const all = operationsOf((await ask(node.front, { method: "GET", path: "/openapi.json" })).text);
    expect(all.length).toBeGreaterThan(60);
    // Run the deletions last, so that the other routes are tested while the node still has all its data.
    const rank = ({ method }: Operation): number => Number(method !== "GET") + Number(method === "DELETE");
    for (const listed of all.flatMap(variantsOf).sort((one, other) => rank(one) - rank(other))) {
      const operation = { ...listed, path: listed.path.replace("/jobs/{id}", `/jobs/${node.job}`) };
      // A quick run skips these operations, because each only repeats another route with the name in the query.
      if (sample(operation.operationId.endsWith("InQuery"), false)) continue;
      await askForMost(node, operation);
      if (operation.method !== "GET") await sendMost(node, operation);
    }
    const last = await ask(node.front, {
      method: "POST",
      path: `/topics/${NAME}%2F0/messages`,
      headers: node.admin,
      body: "x",
    });
    expect(last.status, last.text).toBe(201);
  },
);

it("a job acknowledgement with 700,000 items gets a 403 for a stranger, and a too-many-items error for an admin", async () => {
  const { front } = await staged("member");
  const root = await Administrator.first(front.http);
  const admin = { authorization: basic(root.account) };
  const stranger = { authorization: basic(await root.addUser("stranger")) };
  const ack = (name: string, headers: Headers, length: number) =>
    ask(front, {
      method: "POST",
      path: `/consumers/${name}/ack`,
      headers,
      body: `{"retry":[${Array(length).fill(1)}]}`,
    });
  expect((await ack("none", stranger, 700_000)).status).toBe(403);
  await ask(front, { method: "PUT", path: "/consumers/jobs", headers: admin, body: '{"filters":["a"]}' });
  expect((await ack("jobs", admin, 700_000)).text).toContain("at most 10000 receipts");
  expect((await ack("jobs", admin, 59_000)).text).toContain("retry.0: must be a receipt");
});

it("payloads that grow hugely as JSON are split over several pages, and every message is still returned", async () => {
  const { front } = await staged("member");
  const topics = times(8, (at) => `t/${at}`);
  await converse(front, [connectPacket("publisher"), ...topics.map((topic) => retain(topic, CONTROLS))]);
  for (const path of ["/messages", "/retained"]) {
    const pages: string[][] = [];
    for (let query: string | undefined = "?topic=%23"; query !== undefined;) {
      const answer: Response = await fetch(`http://${front.http.host}:${front.http.port}${path}${query}`);
      const { messages } = (await answer.json()) as { messages: { topic: string; payload: string }[] };
      pages.push(messages.filter(({ payload }) => payload === CONTROLS).map(({ topic }) => topic));
      query = /<(.*)>/.exec(answer.headers.get("link") ?? "")?.[1];
    }
    expect(pages).toEqual([topics.slice(0, 3), topics.slice(3, 6), topics.slice(6)]);
  }
});

it("a user name of several megabytes gets a 400", async () => {
  const { front } = await staged("member");
  const body = JSON.stringify({ users: [{ name: "a" }, { name: `€${"x".repeat(8 * MIB)}` }], grants: [] });
  expect((await ask(front, { method: "PUT", path: "/access", body })).status).toBe(400);
});

it("a batch is refused if copying its headers to every message would store 150 MB", async () => {
  const { front } = await staged("member");
  const headers = { "content-type": "application/x-ndjson", "jangada-response-topic": "x".repeat(15_000) };
  const publish = (lines: number) =>
    ask(front, { method: "POST", path: "/topics/a/messages", headers, body: "1\n".repeat(lines) });
  expect(await publish(10_000)).toEqual({ status: 413, text: expect.stringContaining("batch_too_large") });
  expect((await publish(100)).status).toBe(201);
});
