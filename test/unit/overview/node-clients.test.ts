/** Tests that a page of a node's connections costs little for the connections that are not on it. */
import { expect, it, vi } from "vitest";
import { NodeClients } from "../../../src/services/overview/clients/node-clients.ts";
import { Lags } from "../../../src/services/overview/statistics/lags.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { ManualClock } from "../../support/manual-clock.ts";

it("a page of 10 among 1,000 connections counts the lag of only those 10", async () => {
  const clock = new ManualClock();
  const broker = new FakeBroker();
  const meters = new Meters(clock);
  const backlog = vi.fn(() => ({ cursor: 0, subscriptions: [], unacknowledged: 3 }));
  const all = Array.from({ length: 1_000 }, (_, at) => {
    const name = { id: `device-${1_999 - at}`, edge: "mqtt", user: "", address: "" } as const;
    return { ...name, meter: null, backlog, view: () => ({ ...name, connectedAtMs: 5 }) };
  });
  const clients = () => all;
  const lags = new Lags({
    clock,
    meters,
    clients,
    store: broker.store,
    machine: () => broker.machine,
    selection: (filters) => broker.brokers.selection(filters),
    connectionsAt: async () => null,
  });
  const links = { self: () => "1", nodes: () => ["1"], serve: () => undefined, ask: async () => null };
  const list = new NodeClients({ links, meters, lags, clients, kick: () => false });

  const keys = await list.keys({ after: "", limit: 10, withPublishers: false }, list.processes());
  const rows = await list.rows(keys, list.processes());
  expect(rows.map(({ id, lag }) => [id, lag])).toEqual(keys.map((_, at) => [`device-${1_000 + at}`, 3]));
  expect([rows.length, backlog.mock.calls.length]).toEqual([10, 10]);
});
