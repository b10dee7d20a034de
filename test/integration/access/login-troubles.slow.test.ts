/** Tests logins that an outside service checks, when that service is slow or clients do not wait for its decision. */
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { SignJWT } from "jose";
import { generate, type Packet } from "mqtt-packet";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { givenBounds } from "../../../src/base/runtime/given-memory.ts";
import {
  clientAt,
  edgeOf,
  type Logged,
  post,
  secretFile,
  started,
  streamAt,
  subscribed,
} from "../edges/stage.ts";
import {
  ANA,
  answerTo,
  BAD_LOGIN,
  basic,
  connack,
  GRANTS,
  mock,
  PASSWORD,
  problemsOf,
  send,
  UNAVAILABLE,
  usual,
  withFunction,
} from "./login-stage.ts";

/** Sends CONNECT and the packets at once, without waiting for CONNACK. */
function hasty(node: Logged, fields: object, ...packets: Packet[]) {
  const socket = connect(node.mqttPort, "127.0.0.1").on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  const first = { cmd: "connect", clientId: "hasty", ...ANA, ...fields } as unknown as Packet;
  socket.resume().write(Buffer.concat([first, ...packets].map((packet) => generate(packet))));
  return socket;
}

const publishOf = (payload: string): Packet => ({
  cmd: "publish",
  topic: "home/ana/a",
  payload,
  qos: 0,
  dup: false,
  retain: false,
});

it("a PUBLISH sent right after CONNECT takes effect only if the login service accepts the client", async () => {
  const { node } = await withFunction({}, async (question) =>
    question.password === "fail" ? JSON.parse("") : answerTo(question),
  );
  const got = await subscribed(await clientAt(node, ANA), "#");
  const will = { topic: "home/ana/a", payload: "will" };
  for (const password of ["wrong", "fail"])
    await once(hasty(node, { password, will }, publishOf(password)), "close");
  hasty(node, {}, publishOf("right"), { cmd: "disconnect" });
  await expect.poll(() => got).toEqual(["right"]);
});

it("a message is delivered even if its publisher disconnects before the login service responds", async () => {
  let hasLeft: Promise<unknown> = Promise.resolve();
  const { node } = await withFunction({}, (question) => hasLeft.then(() => delay(200, answerTo(question))));
  const got = await subscribed(await clientAt(node, ANA), "#");
  hasLeft = once(hasty(node, {}, publishOf("reading"), { cmd: "disconnect" }).end(), "finish");
  await expect.poll(() => got).toEqual(["reading"]);
  await expect.poll(async () => (await send(node, "GET /clients")).text()).not.toContain("hasty");
});

it("a CONNECT that the login service has not accepted does not disconnect the client with the same id", async () => {
  const { node } = await withFunction({}, (question) =>
    question.password === "fail" ? JSON.parse("") : answerTo(question),
  );
  const client = await clientAt(node, { ...ANA, clientId: "c" });
  expect(await connack(node, { ...ANA, clientId: "c", password: "wrong" })).toBe(BAD_LOGIN);
  expect(await connack(node, { ...ANA, clientId: "c", password: "fail" })).toBe(UNAVAILABLE);
  await client.publishAsync("home/ana/a", "x", { qos: 1 });
  expect(client.connected).toBe(true);
});

it("when the login service accepts an earlier CONNECT late, a newer connection with the same id stays connected", async () => {
  let answerLate = (): void => undefined;
  const { node, asked } = await withFunction({ loginTimeoutMs: 20_000 }, async (question) => {
    if (question.password === "slow")
      await new Promise<void>((resolve) => {
        answerLate = resolve;
      });
    return { user: "ana", grants: GRANTS };
  });
  const first = hasty(node, {
    clientId: "c",
    password: "slow",
    will: { topic: "home/ana/a", payload: "will" },
  });
  await expect.poll(() => asked).toHaveLength(1);
  // Wait a second, because the cluster cannot tell which of two CONNECTs is newer if they are less than half a second apart.
  const askedMs = performance.now();
  await expect.poll(() => performance.now() - askedMs).toBeGreaterThan(1_000);
  const client = await clientAt(node, { ...ANA, clientId: "c" });
  const got = await subscribed(client, "#");
  answerLate();
  await once(first, "close");
  await client.publishAsync("home/ana/a", "still here", { qos: 1 });
  await expect.poll(() => got).toEqual(["still here"]);
});

it("a connection storm while the login service hangs does not stall clients that are already connected", async () => {
  const service = await mock();
  const node = await started({
    loginUrl: service.url,
    workers: 2,
    loginConcurrency: 4,
    loginTimeoutMs: 20_000,
  });
  await send(node, "POST /access/users", { name: "bo", password: "local password" });
  const client = await clientAt(node, ANA);
  const stream = await streamAt(node, "topic=home/ana/a", basic("ana"));
  const held: (() => unknown)[] = [];
  service.handle = (...call) => held.push(() => usual(...call));
  let settled = 0;
  const crowd = Array.from({ length: 50 }, (_, nth) =>
    connack(node, { ...ANA, username: `u${nth}` }).finally(() => {
      settled += 1;
    }),
  );
  const metrics = async () => (await send(node, "GET /metrics")).text();
  await expect.poll(metrics).toMatch(/^jangada_login_questions_waiting 47$/m);
  for (let nth = 0; nth < 20; nth += 1) await client.publishAsync("home/ana/a", "x", { qos: 1 });
  await stream.count(20);
  expect(await connack(node, { username: "bo", password: "local password" })).toBe(0);
  expect([held.length, settled]).toEqual([3, 0]);
  service.handle = usual;
  for (const answer of held) answer();
  expect(new Set(await Promise.all(crowd))).toEqual(new Set([0]));
});

it("while the login service hangs, the will messages of waiting clients use a bounded amount of memory", async () => {
  const { promise: answered, resolve: answer } = Promise.withResolvers<void>();
  const { node, asked } = await withFunction(
    { loginTimeoutMs: 20_000, loginConcurrency: 1_024 },
    (question) => answered.then(() => answerTo(question)),
  );
  const will = { topic: "home/ana/will", payload: Buffer.alloc(65_000), qos: 0, retain: false } as const;
  const fitting = Math.floor(givenBounds().waitingConnectBytes / will.payload.length);
  const crowd = Array.from({ length: fitting + 5 }, (_, nth) => hasty(node, { clientId: `c${nth}`, will }));
  await expect.poll(() => asked.length).toBe(crowd.length);
  const metrics = await (await send(node, "GET /metrics")).text();
  const [, refused = 0] = /^jangada_refused_total\{.*code="overloaded".*\} (\d+)$/m.exec(metrics) ?? [];
  expect(Number(refused)).toBeGreaterThanOrEqual(5);
  for (const socket of crowd) socket.destroy();
  const small = connack(node, ANA);
  await expect.poll(() => asked.length).toBe(crowd.length + 1);
  answer();
  expect([await small, await connack(node, { ...ANA, clientId: "later", will })]).toEqual([0, 0]);
});

it("an edge that starts before its login service accepts clients once the service is up, without a restart", async () => {
  const [port, clusterSecretFile] = [await freePort(), secretFile()];
  const member = await started({ clusterSecretFile });
  const edge = await edgeOf([member], { loginUrl: `http://127.0.0.1:${port}/`, clusterSecretFile });
  for (let nth = 0; nth < 3; nth += 1) expect(await connack(edge, ANA)).toBeGreaterThanOrEqual(UNAVAILABLE);
  await expect.poll(() => problemsOf(member)).toMatchObject([{ severity: "critical" }]);
  await mock(usual, false, port);
  expect(await connack(edge, ANA)).toBe(0);
  await expect.poll(() => problemsOf(member)).toMatchObject([{ severity: "warning" }]);
});

it("a request that the login service never responds to times out, and frees its concurrency slot", async () => {
  let isClosed = false;
  const service = await mock((_question, response) =>
    response.on("close", () => {
      isClosed = true;
    }),
  );
  const node = await started({ loginUrl: service.url, loginConcurrency: 1, loginTimeoutMs: 1_500 });
  expect(await connack(node, ANA)).toBe(UNAVAILABLE);
  await expect.poll(() => isClosed).toBe(true);
  service.handle = usual;
  await expect.poll(() => connack(node, ANA)).toBe(0);
});

it("the login service can publish to the node while it handles a login", async () => {
  const service = await mock(async (question, ...rest) => {
    if (question.user === "ana") await post(node, "home/service/seen", "ana", basic("service"));
    usual(question, ...rest);
  });
  const node = await started({ loginUrl: service.url });
  const got = await subscribed(await clientAt(node, { ...ANA, username: "service" }), "#");
  expect(await connack(node, ANA)).toBe(0);
  await expect.poll(() => got).toEqual(["ana"]);
});

it("unusual passwords and an application's own JWT reach the login service unchanged, and are not logged", async () => {
  const secrets: string[] = [];
  const service = await mock(({ password, token }, response) => {
    secrets.push(password || token);
    // The response is deliberately awkward: it comes in chunks, starts with a byte order mark, and has no content type.
    response.write('\ufeff{"user":');
    response.end('17,"groups":null}');
  });
  const node = await started({ loginUrl: service.url });
  const jwt = await new SignJWT({ iss: "app" }).setProtectedHeader({ alg: "HS256" }).sign(Buffer.alloc(32));
  const passwords = [' P@$$w0rD&a=b+%20:"\\ ', "sénha🥥\r\nX: y", jwt];
  for (const password of passwords) {
    expect(await connack(node, { username: "ana", password })).toBe(0);
    expect(await (await send(node, "GET /login", undefined, basic("ana", password))).json()).toMatchObject({
      user: "17",
    });
  }
  expect((await send(node, "GET /login", undefined, { authorization: `Bearer ${jwt}` })).status).toBe(200);
  expect(secrets).toEqual([...passwords.flatMap((password) => [password, password]), jwt]);
  expect(JSON.stringify(node.lines)).not.toMatch(new RegExp(`w0rD|sénha|${jwt}`));
});

it("an unknown placeholder in a permission from the login service is logged only once", async () => {
  const { node } = await withFunction({}, ({ user }) => ({
    user,
    grants: [{ right: "read", filter: "t/%g/#" }],
  }));
  for (const username of ["ana", "rui"])
    expect(await connack(node, { username, password: PASSWORD })).toBe(0);
  expect(node.lines.filter((line) => JSON.stringify(line).includes("%g is no placeholder"))).toHaveLength(1);
  expect(await (await send(node, "GET /access/why?user=eva&right=read&topic=a")).text()).toContain(
    "the login service may add",
  );
});
