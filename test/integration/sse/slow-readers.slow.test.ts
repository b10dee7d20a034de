/** Tests readers that do not read: their buffer is bounded, other readers are not delayed, and they get everything when they resume. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { HEARTBEATS_PER_PERIOD } from "../../../src/protocols/http/stream/stream.ts";
import type { SubscribeRequest, SubscriberSink, Subscription } from "../../../src/topics/subscriber.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { RawConnection } from "../../support/raw-http.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";

/** A broker that exposes the server's subscriber objects (sinks), so that a test can inspect them. */
class WatchedBroker extends HttpTestBroker {
  readonly sinks: SubscriberSink[] = [];

  override subscribe(request: SubscribeRequest): Subscription {
    this.sinks.push(request.sink);
    return super.subscribe(request);
  }
}

const broker = new WatchedBroker();
let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({}, broker);
});
afterAll(() => host.close());

const BYTES = 16 * 1024;

const command = (topic: string, number: number) => publishOf(topic, `${number} `.padEnd(BYTES, "x"));

/** Opens a stream, and stops reading its socket. */
async function stalled(topic: string): Promise<RawConnection> {
  const raw = await RawConnection.open(host.port);
  raw.sendHead(`GET /topics/${topic}/stream HTTP/1.1`, "Host: x");
  await raw.until((text) => text.includes("retry:"));
  raw.socket.pause();
  return raw;
}

describe("a reader that does not read", () => {
  it("has a bounded buffer and a growing lag, and does not delay another reader", async () => {
    const slow = await stalled("stall");
    const quick = await StreamClient.open(`${host.url}/topics/stall/stream`);
    const [slowSink] = broker.sinks.splice(0);
    for (let i = 0; i < 1_000; i += 1) await broker.perform(command("stall", i));
    await quick.count(1_000);
    expect(slowSink?.isWritable()).toBe(false);
    const slowest = async () => {
      const page = await (await fetch(`${host.url}/clients?sort=lag`)).json();
      return (page as { clients: { behind: boolean; lag: number }[] }).clients[0];
    };
    const view = await slowest();
    expect(view?.behind).toBe(true);
    expect(view?.lag).toBeGreaterThan(0);
    for (let i = 0; i < 100; i += 1) await broker.perform(command("stall", i));
    await quick.count(1_100);
    await expect.poll(async () => (await slowest())?.lag).toBe((view?.lag ?? 0) + 100);
    quick.close();
    slow.close();
  });

  it("gets everything once and in order when it resumes reading", async () => {
    const slow = await stalled("resume");
    for (let i = 0; i < 800; i += 1) await broker.perform(command("resume", i));
    slow.socket.resume();
    const text = await slow.untilWord("data: 799 ");
    const numbers = [...text.matchAll(/data: (\d+) x/g)].map(([, number]) => Number(number));
    expect(numbers).toEqual(Array.from({ length: 800 }, (_, i) => i));
    slow.close();
  });

  it("gets no keep-alive comments added to its backlog", async () => {
    const slow = await stalled("comment");
    for (let i = 0; i < 600; i += 1) await broker.perform(command("comment", i));
    const sink = broker.sinks.at(-1) as SubscriberSink & { heartbeat(): void };
    for (let call = 0; call < 2 * HEARTBEATS_PER_PERIOD; call += 1) sink.heartbeat();
    slow.clear();
    slow.socket.resume();
    const text = await slow.untilWord("data: 599 ");
    expect(text).not.toContain(":\n\n\r\n");
    slow.close();
  });

  it("can be disconnected at once", async () => {
    const slow = await stalled("kick");
    for (let i = 0; i < 600; i += 1) await broker.perform(command("kick", i));
    const [client] = host.httpServer.clients().filter((one) => one.view().subscriptions.includes("kick"));
    expect(host.httpServer.kick(client!.id)).toBe(true);
    await expect.poll(() => host.httpServer.clients().some(({ id }) => id === client!.id)).toBe(false);
    slow.close();
  });
});

describe("a stream of many retained messages", () => {
  const BIG = 512 * 1024;

  async function retain(topic: string, text: string, bytes = BIG): Promise<void> {
    const body = text.padEnd(bytes, "x");
    await postMessage(host.url, topic, body, "?retain=true");
  }

  it("buffers a bounded number for a stalled reader, looks up the rest later, and sends live messages after them", async () => {
    for (let i = 10; i < 80; i += 1) await retain(`kept/${i}`, `first ${i} `);
    const raw = await RawConnection.open(host.port);
    broker.sinks.splice(0);
    raw.socket.pause();
    raw.sendHead("GET /topics/kept%2F%2B/stream?retained=true HTTP/1.1", "Host: x");
    await expect.poll(() => broker.sinks.length).toBeGreaterThan(0);
    const sink = broker.sinks.at(-1);
    await expect.poll(() => sink?.isWritable()).toBe(false);
    await retain("kept/78", "", 0);
    await retain("kept/79", "second 79 ", 100);
    raw.socket.resume();
    const text = await raw.untilWord("second 79 ");
    const seen = [...text.matchAll(/"payload":"(\w+ \d+) x/g)].map(([, words]) => words);
    const before = Array.from({ length: 68 }, (_, i) => `first ${i + 10}`);
    expect(seen).toEqual([...before, "second 79"]);
    raw.close();
  });

  it("delivers 600 of them once and in order, and then live messages", async () => {
    for (let i = 0; i < 600; i += 1) await retain(`few/${i}`, `${i} `, 4);
    const client = await StreamClient.open(`${host.url}/topics/few%2F%2B/stream?retained=true`);
    await client.count(600);
    await retain("few/0", "live ", 5);
    await client.count(601);
    const topics = client.data.map((data) => JSON.parse(data).topic);
    expect(topics).toEqual([...Array.from({ length: 600 }, (_, i) => `few/${i}`), "few/0"]);
    client.close();
  });
});

it("a stream whose history cannot be read is closed, and the log says why", async () => {
  const client = await StreamClient.open(`${host.url}/topics/broken/stream`);
  broker.sinks.at(-1)?.failed(new Error("disk"));
  await client.ended();
  expect(client.events).toEqual([]);
  expect(host.errors).toMatchObject([{ err: { message: "disk" } }]);
});
