/** Tests how `Jangada.close` finishes or cancels the client's pending calls, subscriptions and jobs. */
import { execFile } from "node:child_process";
import { getEventListeners } from "node:events";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { Jangada, type Job } from "../../../clients/js/src/index.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { hangUp, playNode, saysNothing } from "./played-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let other: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  other = new Jangada(node.url);
});
afterAll(async () => {
  await other.close();
  await node.close();
});

const CLOSED = { code: "client_closed", mayBeDone: false };
/** Longer than the test's own timeout, so the test fails if `close` waits this long. */
const PATIENT = { timeoutMs: 600_000 };

function gate() {
  let open = () => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { open, opened };
}

async function queue(name: string, payloads: string[]): Promise<void> {
  await other.consumers.set(name, { filters: [name], ackWaitSeconds: 600 });
  await other.publishBatch(name, payloads);
}

it("client.close ends every subscription and consume loop without an error, and can be called again", async () => {
  const client = new Jangada(node.url);
  const { signal } = new AbortController();
  await other.consumers.set("idle", { filters: ["idle"] });
  const pulling = gate();
  const responder = client.respond("asked", () => "", { signal });
  const unread = client.subscribe("quiet");
  const loops = [
    read(await client.subscribe("quiet", { signal })),
    read(client.consume("idle", { signal, onConnection: pulling.open })),
  ];
  const people = await client.presences("here/+", { presence: "here/ana", grace: 0 });
  await Promise.all([responder.ready, pulling.opened]);
  await Promise.all([client.close(PATIENT), client.close(), responder]);
  await client[Symbol.asyncDispose]();
  expect(await Promise.all([...loops, read(unread), read(people)])).toEqual([[], [], [], []]);
  expect(getEventListeners(signal, "abort")).toEqual([]);
  await expect.poll(() => other.retained("here/ana")).toBeUndefined();
});

it("after client.close, every call fails with client_closed and sends nothing", async () => {
  const { url, asked } = await playNode(hangUp);
  const client = new Jangada(url);
  void client.close();
  const calls = [
    client.publish("a", "b"),
    client.publishBatch("a", ["b"]),
    client.update("a", () => 1),
    client.patch("a", {}),
    client.retained("a"),
    client.request("a"),
    client.series("a"),
    client.seriesList("a"),
    client.whoAmI(),
    client.createTicket("a"),
    client.cancelDelayed("a", "b"),
    client.users.set("ana"),
    client.subscribe("a"),
    client.presences("a").next(),
    client.consume("a").next(),
    client.history("a").next(),
    client.topics.list().next(),
    client.respond("a", () => ""),
    client.respond("a", () => "").ready,
  ];
  await Promise.all(calls.map((call) => expect(Promise.resolve(call)).rejects.toMatchObject(CLOSED)));
  expect(asked).toEqual([]);
});

it("close waits for calls that were not awaited", async () => {
  const client = new Jangada(node.url);
  const calls = [
    client.publish("last", "a", { event: "bye" }),
    client.publishBatch("last", ["b"]),
    client.transaction({ publish: [{ topic: "last", payload: "c" }] }),
    client.update("last", () => 4),
  ];
  await client.close(PATIENT);
  expect((await read(other.history("last"))).map((it) => it.text()).sort()).toEqual(["4", "a", "b", "c"]);
  await Promise.all(calls);
});

it("close waits for a call that takes several requests", async () => {
  const own = await startTestNode();
  onTestFinished(() => own.close());
  const client = new Jangada(own.url);
  const made = client.users.set("ana", { password: "a long password" });
  await client.close(PATIENT);
  expect(await made).toMatchObject({ name: "ana", hasPassword: true });
});

it.each([
  ["is silent", saysNothing],
  ["hangs up", hangUp],
])("when the node %s, close times out and the pending publish has an unknown outcome", async (_, deed) => {
  const { url, asked } = await playNode(deed);
  const client = new Jangada(url);
  const failure = client.publish("a", "b", PATIENT).catch((error: unknown) => error);
  await expect.poll(() => asked.length).toBeGreaterThan(0);
  await client.close({ timeoutMs: 0 });
  expect(await failure).toMatchObject({ code: "client_closed", mayBeDone: true });
});

it("close lets a responder finish its current request, including further client calls", async () => {
  const client = new Jangada(node.url);
  const [begun, allowed] = [gate(), gate()];
  await client.respond("slow", async () => {
    begun.open();
    await allowed.opened;
    return (await client.publish("audit", "done")).topic;
  }).ready;
  const reply = other.request("slow", "", { timeoutSeconds: 120 });
  await begun.opened;
  const closed = client.close(PATIENT);
  allowed.open();
  await closed;
  expect((await reply).text()).toBe("audit");
});

it("close lets a worker finish its job, and releases the jobs that it has not started", async () => {
  await queue("drained", ["a", "b", "c"]);
  const client = new Jangada(node.url);
  let closed: Promise<void> | undefined;
  for await (const job of client.consume("drained", { max: 3 })) {
    closed = client.close(PATIENT);
    expect(await job.done({ publish: [{ topic: "result", payload: job.text() }] })).toBe(true);
  }
  await closed;
  expect(await other.consumers.get("drained")).toMatchObject({ done: 1, open: 0, lag: 2, retried: 0 });
});

it("when close times out, the running job is aborted and released without using an attempt", async () => {
  await queue("stuck", ["a", "b"]);
  const client = new Jangada(node.url);
  const jobs = client.consume("stuck", { max: 2 });
  const job = (await jobs.next()).value as Job;
  await client.close({ timeoutMs: 0 });
  expect(job.signal.aborted).toBe(true);
  expect([await job.done(), await job.done({ publish: [] })]).toEqual([false, false]);
  expect((await jobs.next()).done).toBe(true);
  const [again] = await read(other.consume("stuck"), 1);
  expect([again?.text(), again?.attempt]).toEqual(["a", 1]);
});

it("many concurrent calls cause no listener leak warning", async () => {
  const warn = vi.spyOn(process, "emitWarning");
  await using client = new Jangada(node.url);
  await Promise.all(Array.from({ length: 30 }, (_, nth) => client.subscribe(`many/${nth}`)));
  await Promise.all(Array.from({ length: 30 }, (_, nth) => client.publish(`many/${nth}`, "a")));
  expect(warn).not.toHaveBeenCalled();
  warn.mockRestore();
});

it("after close, no timer or connection keeps the process alive", async () => {
  await queue("held", ["a"]);
  const [silent, broken] = await Promise.all([playNode(saysNothing), playNode(hangUp)]);
  const program = `
    import { Jangada } from ${JSON.stringify(join(repositoryRoot(), "dist/client/index.js"))};
    const clients = process.argv.slice(1).map((url) => new Jangada(url));
    const hanging = { "~standard": { validate: () => new Promise(() => {}) } };
    const begin = (client) => [
      client.subscribe("q").next(),
      client.presences("p/+").next(),
      client.respond("r", () => ""),
      client.consume("held").next(),
      client.request("nobody", "", { timeoutSeconds: 240 }),
      client.publish("checked", "a", { schema: hanging }),
      client.update("u", () => 1, { schema: hanging }),
    ];
    await clients[0].consume("held").next();
    const ended = Promise.allSettled(clients.flatMap(begin));
    await clients[0].subscribe("q");
    await Promise.all(clients.map((client) => client.close({ timeoutMs: 100 })));
    await ended;
    console.log(process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length);`;
  const args = ["--input-type=module", "-e", program, node.url, silent.url, broken.url];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 30_000 });
  expect(stdout.trim()).toBe("0");
});
