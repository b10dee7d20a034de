/** Tests how the client's subscriptions and publishes continue when a real node revokes their token. */
import { randomUUID } from "node:crypto";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";
import { read } from "./reading.ts";

const REVOKED = { code: "login_failed", status: 401, message: expect.stringContaining("revoked") };

let node: TestNode;
let root: Jangada;

beforeAll(async () => {
  node = await startTestNode();
  const admin = await Admin.close(node.url);
  root = new Jangada(node.url, admin.account);
  await root.issuers.set("shop", { audience: "jangada", algorithms: ["HS256"], keys: [KEY] });
  await admin.grant("@users", "own/%u/#", ["read", "write"]);
});
afterAll(async () => {
  await root.close();
  await node.close();
});

/** An application with one user, which caches her token until the client says that it was refused. */
class App {
  readonly user = randomUUID();
  readonly topic = `own/${this.user}/a`;
  readonly client = new Jangada(node.url, { token: (last) => this.token(last?.isRefused) });
  /** How many of the next tokens are revoked between being signed and being returned. */
  overtaken = 0;
  sign = (): Promise<string> =>
    tokenOf(this.user, 600, { iat: Math.floor(Date.now() / 1_000), jti: randomUUID() });
  #token: Promise<string> | undefined;

  constructor() {
    onTestFinished(() => this.client.close());
  }

  token(skipsCache = false): Promise<string> {
    if (this.#token === undefined || skipsCache) this.#token = this.#fetch();
    return this.#token;
  }

  async revoke(): Promise<void> {
    await root.revocations.add({ issuer: "shop", user: this.user });
  }

  async #fetch(): Promise<string> {
    const token = await this.sign();
    if (this.overtaken > 0) {
      this.overtaken -= 1;
      await this.revoke();
    }
    return token;
  }
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at));

// Publishes with their own keys share a request in which each has its own result.
it.each([
  ["plain publishes", () => ({})],
  ["publishes with their own keys", () => ({ idempotencyKey: randomUUID() })],
])("%s that are queued or in flight during revocations arrive once, in order", async (_name, optionsOf) => {
  const app = new App();
  const messages = await app.client.subscribe(`${app.topic}/+`);
  const topics = numbers(8).map((name) => `${app.topic}/${name}`);
  let isOver = false;
  const keepPublishing = async (topic: string): Promise<number> => {
    let count = 0;
    const next = () => app.client.publish(topic, String(count++), optionsOf());
    while (!isOver) await Promise.all([next(), next(), next(), next()]);
    return count;
  };
  const revoke = async (): Promise<void> => {
    for (let round = 0; round < 4; round += 1) await app.revoke();
    isOver = true;
  };
  const [counts] = await Promise.all([Promise.all(topics.map(keepPublishing)), revoke()]);
  const total = counts.reduce((sum, count) => sum + count);
  const received = await read(messages, total);
  for (const [at, topic] of topics.entries()) {
    const texts = received.filter((message) => message.topic === topic).map((message) => message.text());
    expect(texts).toEqual(numbers(counts[at]!));
  }
});

it.each<[string, (app: App) => Promise<unknown>]>([
  ["publish", ({ client, topic }) => client.publish(topic, "x")],
  ["publishBatch", ({ client, topic }) => client.publishBatch(topic, ["x"])],
  ["update", ({ client, topic }) => client.update(topic, () => ({ count: 1 }))],
  ["whoAmI", ({ client }) => client.whoAmI()],
])("%s succeeds although the renewed token is revoked too", async (_name, call) => {
  const app = new App();
  app.overtaken = 3;
  await call(app);
  expect(app.overtaken).toBe(0);
});

it("a subscription misses nothing although the renewed token is revoked too", async () => {
  const app = new App();
  const messages = await app.client.subscribe(app.topic);
  await root.publish(app.topic, "0");
  app.overtaken = 2;
  await app.revoke();
  await root.publish(app.topic, "1");
  expect((await read(messages, 2)).map((message) => message.text())).toEqual(numbers(2));
  expect(app.overtaken).toBe(0);
});

it("a subscription with tickets misses nothing although the renewed ticket is revoked too", async () => {
  const app = new App();
  const revokedAfter = [false, true];
  const ticket = async () => {
    const created = await app.client.createTicket(app.topic);
    if (revokedAfter.shift()) await app.revoke();
    return created;
  };
  const page = new Jangada(node.url);
  onTestFinished(() => page.close());
  const messages = await page.subscribe({ ticket });
  await app.revoke();
  await root.publish(app.topic, "0");
  expect((await read(messages, 1))[0]?.text()).toBe("0");
  expect(revokedAfter).toEqual([]);
});

it("a publish succeeds after a revocation although the issuer's clock is behind", async () => {
  const app = new App();
  app.sign = () => tokenOf(app.user, 600, { iat: Math.floor(Date.now() / 1_000 - 0.5), jti: randomUUID() });
  await app.revoke();
  await expect(app.client.publish(app.topic, "x")).resolves.toMatchObject({ offset: expect.any(Number) });
});

it("calls and subscriptions fail after one renewal if the application keeps its revoked token", async () => {
  const app = new App();
  const token = await app.token();
  const sign = vi.fn(async () => token);
  app.sign = sign;
  const messages = await app.client.subscribe(app.topic);
  await app.revoke();
  await expect(read(messages)).rejects.toMatchObject(REVOKED);
  await expect(app.client.publish(app.topic, "x")).rejects.toMatchObject({ ...REVOKED, mayBeDone: false });
  await expect(app.client.whoAmI()).rejects.toMatchObject(REVOKED);
  expect(sign).toHaveBeenCalledTimes(3);
});

it("a publish backs off until its timeout if every new token is revoked", async () => {
  const app = new App();
  const sign = vi.fn(() => tokenOf(app.user, 600, { iat: 1, jti: randomUUID() }));
  app.sign = sign;
  await app.revoke();
  await expect(app.client.publish(app.topic, "x", { timeoutMs: 1_000 })).rejects.toMatchObject(REVOKED);
  expect(sign.mock.calls.length).toBeLessThan(20);
});

it("new tokens without iat are not retried, and the error says to add it", async () => {
  const app = new App();
  const sign = vi.fn(() => tokenOf(app.user, 600, { jti: randomUUID() }));
  app.sign = sign;
  await app.revoke();
  await expect(read(app.client.subscribe(app.topic))).rejects.toThrow("iat");
  expect(sign).toHaveBeenCalledTimes(2);
});

it("followStream resumes although the renewed token is revoked too, and stops if the token stays the same", async () => {
  const app = new App();
  const [received, onConnection, onError] = [[] as string[], vi.fn(), vi.fn()];
  let renews = true;
  const stream = followStream(`${node.url}/stream?topic=${app.topic}`, {
    headers: async () => ({ authorization: `Bearer ${await app.token(renews)}` }),
    onMessage: ({ data }) => received.push(JSON.parse(data).payload),
    onConnection,
    onError,
  });
  onTestFinished(stream.close);
  await expect.poll(() => onConnection).toHaveBeenCalled();
  app.overtaken = 1;
  await app.revoke();
  await root.publish(app.topic, "0");
  await expect.poll(() => received).toEqual(["0"]);
  expect(onError).not.toHaveBeenCalled();

  renews = false;
  await app.revoke();
  await expect.poll(() => onError).toHaveBeenCalledWith(expect.objectContaining(REVOKED));
});
