/** Tests how a node checks over HTTP/1.1 that an online client is alive: it ends the stream every minute, and expects a reconnect. */
import { EventSource } from "eventsource";
import { expect, it, onTestFinished, vi } from "vitest";
import { Nodes } from "../../../clients/js/src/requests/nodes.ts";
import { follow } from "../../../clients/js/src/streams/follow.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { until } from "../../support/until.ts";
import { publish } from "../../unit/state-machine/fleet-commands.ts";

const AS_EVENT_SOURCE = { accept: "text/event-stream", "cache-control": "no-cache", pragma: "no-cache" };

async function start() {
  const clock = new ManualClock();
  const host = await startHttpHost({ clock });
  const { broker, httpServer } = host;
  const commit = (command: Command) => new Promise((done) => broker.submit(command, done));
  await commit({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  onTestFinished(async () => {
    const closed = host.close();
    clock.advance(2_000);
    await closed;
  });
  const passMinute = async (): Promise<void> => {
    await until(() => httpServer.clients().every((client) => !client.view().behind));
    clock.advance(60_000);
    for (let round = 0; round < 3; round += 1) await commit({ kind: "tick" });
  };
  const presentAfter = async (ms: number): Promise<string[]> => {
    broker.timeMs += ms;
    await commit({ kind: "tick" });
    return broker.messages.retained(new FilterSet([{ filter: "#", qos: 0 }])).map(({ topic }) => topic.name);
  };
  return { ...host, commit, passMinute, presentAfter, ids: () => httpServer.clients().map(({ id }) => id) };
}

it("when the node ends a stream to check that its client is alive, a client that does not reconnect loses its presence", async () => {
  const { url, httpServer, passMinute, presentAfter } = await start();
  await StreamClient.open(`${url}/stream?presence=page&grace=0`, AS_EVENT_SOURCE);
  await StreamClient.open(`${url}/stream?presence=curl`);
  await StreamClient.open(`${url}/stream?topic=a`, AS_EVENT_SOURCE);
  await passMinute();
  expect(await presentAfter(4_000)).toEqual(["page", "curl"]);
  expect([await presentAfter(1_000), httpServer.clientCount]).toEqual([["curl"], 2]);
});

it("when the node ends a stream to check that its client is alive, an EventSource keeps its messages and presence", async () => {
  const { url, commit, passMinute, presentAfter, ids } = await start();
  const source = new EventSource(`${url}/stream?topic=%23&retained=true&presence=ana&grace=0`);
  onTestFinished(() => source.close());
  const topics: string[] = [];
  source.onmessage = ({ data }) => topics.push(JSON.parse(data).topic);
  await until(() => topics.length === 1);
  const before = ids();
  await passMinute();
  await commit(publish("meanwhile"));
  await until(() => topics.includes("meanwhile"));
  expect(ids()).not.toEqual(before);
  expect([topics, await presentAfter(10_000)]).toEqual([["ana", "meanwhile"], ["ana"]]);
});

it("when the node ends a stream to check that its client is alive, the JS client reconnects without reporting an outage", async () => {
  const { url, commit, passMinute, ids } = await start();
  vi.stubGlobal("location", { origin: url });
  onTestFinished(() => void vi.unstubAllGlobals());
  const states: string[] = [];
  const request = {
    filters: ["a"],
    retained: false,
    more: { presence: "ana" },
    credentials: { token: "" },
    signal: undefined,
  };
  const items = follow(new Nodes([url]), request, "live", ({ state }) => states.push(state));
  await items.next();
  const before = ids();
  await passMinute();
  await commit(publish("a"));
  for await (const { kind } of items) {
    if (kind === "idle") continue;
    expect([kind, states]).toEqual(["message", ["open"]]);
    expect(ids()).not.toEqual(before);
    break;
  }
});

it("the node does not end a stream to check on its client while a full disk would make the reconnect fail", async () => {
  const { url, broker, httpServer, passMinute } = await start();
  await StreamClient.open(`${url}/stream?presence=ana`, AS_EVENT_SOURCE);
  const full = vi
    .spyOn(broker, "submit")
    .mockImplementation((_, done) => done({ kind: "failed", code: "disk_full" }));
  await passMinute();
  expect(httpServer.clientCount).toBe(1);
  full.mockRestore();
  await passMinute();
  expect(httpServer.clientCount).toBe(0);
});
