/** Tests on real nodes what a block, a new password and the command for a leaked password keep and stop. */
import type { IClientOptions } from "mqtt";
import { expect, test } from "vitest";
import { jangada } from "../cli/in-process.ts";
import { clientAt, type Settings, started } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { adminOf } from "./revocation-stage.ts";

const SESSION = { protocolVersion: 5, clientId: "shop", username: "shop", clean: false } as const;

const basic = (user: string, password: string) => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });

/** Starts a node whose user `shop` has an offline session that is subscribed to `orders` and `news`. */
async function stage(settings: Settings = {}) {
  const node = await started(settings);
  const admin = adminOf(node);
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const passwordFrom = async (line: string) => (await run(line)).out.trim();
  await run("user add admin");
  const password = await passwordFrom("user add shop");
  await run("grant shop read,write '#'");
  const connect = (options: IClientOptions) =>
    clientAt(node, {
      ...SESSION,
      reconnectPeriod: 0,
      properties: { sessionExpiryInterval: 600 },
      ...options,
    });
  const client = await connect({ password });
  await client.subscribeAsync(["orders", "news"], { qos: 1 });
  await client.endAsync();
  /** Resumes the session, and returns the list to which its messages are added. */
  const resume = async (newPassword: string): Promise<string[]> => {
    const received: string[] = [];
    const customHandleAcks: IClientOptions["customHandleAcks"] = (_topic, payload, _packet, respond) => {
      received.push(String(payload));
      respond(0);
    };
    await connect({ password: newPassword, customHandleAcks });
    return received;
  };
  return { node, admin, run, passwordFrom, password, connect, resume };
}

test("the orders that arrive while a user is blocked are delivered afterwards", async () => {
  const { run, passwordFrom, resume } = await stage();
  await run("pub orders before");
  await run("user block shop");
  await run("pub orders blocked");
  const password = await passwordFrom("user passwd shop");
  await run("user unblock shop");
  await run("pub orders after");
  const received = await resume(password);
  await expect.poll(() => received).toEqual(["before", "blocked", "after"]);
});

test("a blocked user's session does not deliver what was denied to it meanwhile", async () => {
  const { run, password, resume } = await stage();
  await run("user block shop");
  await run("deny shop read orders");
  await run("pub orders secret");
  await run("user unblock shop");
  const received = await resume(password);
  await run("deny rm shop read orders");
  await run("pub orders public");
  await expect.poll(() => received).toEqual(["public"]);
});

test("--leaked stops what the thief has set up, and keeps the user's orders", async () => {
  const { node, admin, run, password, connect, resume } = await stage();
  const asThief = (line: string) => ask(node.url, line, basic("shop", password), {});
  const will = { topic: "door", payload: Buffer.from("will"), qos: 1, retain: false } as const;
  const thief = await connect({ password, clientId: "thief", will });
  await asThief("POST /topic/messages?topic=door&every=1h&key=hourly");
  await asThief("POST /topic/messages?topic=door&delay=1h&key=once");
  await admin.call("POST /topic/messages?topic=door&delay=1h&key=mine", {});
  await run("pub orders before");
  const { out, notes } = await run("user passwd shop --leaked");
  await run("pub orders after");
  expect(notes).toContain("cancelled the schedule hourly of door");
  expect(notes).toContain("cancelled the delayed message once of door");
  expect(notes).toContain("these sessions keep their messages: shop, thief");
  expect((await admin.call("GET /delayed")).delayed).toMatchObject([{ key: "mine" }]);
  expect((await asThief("POST /topic/messages?topic=door")).status).toBe(401);
  await expect.poll(() => thief.connected).toBe(false);
  const received = await resume(out.trim());
  await expect.poll(() => received).toEqual(["before", "after"]);
  expect(await admin.payloadsIn("door")).toEqual([]);
});

test("an ordinary change of password keeps the user's schedules", async () => {
  const { node, admin, run, password } = await stage();
  await ask(node.url, "POST /topic/messages?topic=door&every=1s&key=often", basic("shop", password), {});
  await run("user passwd shop");
  const { length } = await admin.payloadsIn("door");
  await expect
    .poll(async () => (await admin.payloadsIn("door")).length, { timeout: 15_000 })
    .toBeGreaterThan(length);
});

test("an administrator can replace their own leaked password, which pauses the webhooks", async () => {
  const { node, admin, run, passwordFrom } = await stage();
  const password = await passwordFrom("user passwd admin");
  await run(`consumer add copy '#' --to ${node.url}/healthz`);
  await run("consumer add jobs 'jobs/#'");
  const body = { generatePassword: true, leaked: true };
  const { json } = await ask(node.url, "PATCH /access/users?name=admin", basic("admin", password), body);
  expect(json.warnings).toEqual([
    expect.stringContaining("paused copy"),
    expect.stringContaining("audit log"),
  ]);
  expect((await ask(node.url, "GET /login", basic("admin", json.password))).json.admin).toBe(true);
  const states = await Promise.all(
    ["copy", "jobs"].map(async (it) => (await admin.call(`GET /consumers/${it}`)).state),
  );
  expect(states).toEqual(["paused", "active"]);
});

test("--leaked names the remedy for a user without a password", async () => {
  const { admin, run } = await stage();
  await run("user add device --no-password");
  const { status, json } = await admin.attempt("PATCH /access/users?name=device", {
    generatePassword: true,
    leaked: true,
  });
  expect([status, json.detail]).toEqual([400, expect.stringContaining("jangada certs revoke")]);
});
