/** Tests that lists of offline sessions are right, although they skip the sessions without lag. */
import { expect, it, vi } from "vitest";
import { ClientEvents } from "../../../src/services/overview/clients/events.ts";
import { ClientFinder } from "../../../src/services/overview/clients/finder.ts";
import { StoredHistory } from "../../../src/services/overview/clients/history.ts";
import { ORDERS } from "../../../src/services/overview/clients/shapes.ts";
import { SharedIds } from "../../../src/services/overview/clients/shared-ids.ts";
import { Lags } from "../../../src/services/overview/statistics/lags.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { seededRandom } from "../../support/seeded-random.ts";

const NO_BYTES = new Uint8Array(0);
const MESSAGE = { payload: NO_BYTES, properties: NO_BYTES, contentType: "", retain: false, expiresAtMs: 0 };
const OPTIONS = { noLocal: false, retainAsPublished: false, retainHandling: 2, subscriptionId: 0 } as const;

function stage() {
  const clock = new ManualClock();
  const broker = new FakeBroker();
  const meters = new Meters(clock);
  broker.brokers.onPublish = (messages) => meters.applied(messages);
  const perform = (command: Parameters<typeof broker.perform>[0]) => broker.performElsewhere("2", command);
  perform({ kind: "node-up", mqtt: "" });
  const calls = { selection: 0, dateOf: 0, sessionOf: 0 };
  const lags = new Lags({
    clock,
    meters,
    store: broker.store,
    machine: () => broker.machine,
    selection: (filters) => {
      calls.selection += 1;
      return broker.brokers.selection(filters);
    },
    clients: () => [],
    connectionsAt: async () => null,
  });
  const all = () => broker.machine.sessions.page(0, Number.POSITIVE_INFINITY);
  const events = new ClientEvents(clock, 16 * 1024 * 1024);
  const links = { self: () => "1", nodes: () => ["1"], serve: () => undefined, ask: async () => null };
  const finder = new ClientFinder({
    clock,
    meters,
    links,
    events,
    lags,
    clients: () => [],
    history: new StoredHistory(broker),
    messagesOf: vi.fn(),
    sharedIds: new SharedIds(links, events.takeovers),
    sessions: () => broker.machine.sessions,
    connectedSessions: () => [],
    sessionOf: (id) => {
      calls.sessionOf += 1;
      return broker.machine.sessions.byClientId(id);
    },
    dateOf: (timeMs) => {
      calls.dateOf += 1;
      return timeMs;
    },
  });
  const connection = (id: string) => {
    const { number = 0, epoch = 0 } = broker.machine.sessions.byClientId(id) ?? {};
    return { session: number, epoch };
  };
  const open = (clientId: string, cleanStart = false) =>
    perform({ kind: "open-session", clientId, cleanStart, expirySeconds: 3_600, will: null });
  const close = (id: string) =>
    perform({
      kind: "close-session",
      ...connection(id),
      withWill: false,
      expirySeconds: null,
      sentThrough: 0,
    });
  const subscribe = (id: string, filter: string, qos: 0 | 1 = 1, share = "") =>
    perform({ kind: "subscribe", ...connection(id), subscriptions: [{ ...OPTIONS, filter, qos, share }] });
  const publish = (topic: string, qos: 0 | 1 = 1) => {
    const rest = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
    perform({ kind: "publish", topic, messages: [{ ...MESSAGE, qos }], ...rest });
  };
  const note = (id: string, kind: "disconnected" | "connect_refused") =>
    events.note({ id, edge: "mqtt", user: "", address: "10.0.0.1:1" }, { kind });
  const addDevice = (id: string) => {
    open(id);
    subscribe(id, `cmd/${id}/#`);
    close(id);
    note(id, "disconnected");
  };
  const step = () => {
    meters.step();
    lags.step();
  };
  const commands = { perform, connection, open, close, subscribe, publish, note, addDevice };
  return { broker, lags, finder, calls, all, step, ...commands };
}

function chooser(seed: number) {
  const random = seededRandom(seed);
  return <Item>(items: readonly Item[]) => items[Math.floor(random.unit() * items.length)] as Item;
}

it.each([1, 2, 3, 4, 5])(
  "the lags of offline sessions equal a count of each of them (seed %i)",
  async (seed) => {
    const { broker, lags, all, step, perform, connection, open, close, subscribe, publish } = stage();
    const pick = chooser(seed);
    const filters = ["a/1", "a/2/#", "a/+", "+/3", "b/#", "c/+/x", "none"];
    const topics = ["a/1", "a/2", "a/2/x", "b", "b/3", "c/1/x", "other", "more"];
    const visit = (id: string, action: () => unknown, isClean = false) => [
      open(id, isClean),
      action(),
      close(id),
    ];
    const actions: ((id: string) => unknown)[] = [
      (id) => visit(id, () => subscribe(id, pick(filters)), true),
      (id) => visit(id, () => subscribe(id, pick(filters), pick([0, 1, 1]), pick(["", "", "", "group"]))),
      (id) =>
        visit(id, () =>
          perform({
            kind: "unsubscribe",
            ...connection(id),
            filters: [{ filter: pick(filters), share: "" }],
          }),
        ),
      (id) => open(id),
      (id) => close(id),
      (clientId) => perform({ kind: "displace-session", clientId, forget: true }),
      () => publish(pick(topics), pick([0, 1, 1])),
      () => [publish(pick(topics)), step(), step(), step()],
      () => {
        const { onPublish } = broker.brokers;
        broker.brokers.onPublish = null;
        publish(pick(topics));
        broker.brokers.onPublish = onPublish;
      },
    ];
    const act = () => pick(actions)(pick([..."abcdefgh"]));
    const figures = (table: Awaited<ReturnType<Lags["ofSessions"]>>) =>
      Object.fromEntries([...table].map(([id, { lag, lagExact }]) => [id, { lag, lagExact }]));
    let lagging = 0;
    for (let round = 0; round < 150; round += 1) {
      // Some actions happen in the middle of a count.
      const counting = lags.ofOfflineSessions();
      for (let wait = pick([0, 2, 5, 9, 14, 20, 30]); wait > 0; wait -= 1) await null;
      act();
      await counting;
      act();
      const plain = await lags.ofSessions(all().filter(({ owner }) => owner === null));
      expect(figures(await lags.ofOfflineSessions())).toEqual(figures(plain));
      expect(figures(await lags.ofAllSessions())).toEqual(figures(await lags.ofSessions(all())));
      lagging += plain.size;
    }
    expect(lagging).toBeGreaterThan(50);
  },
);

it("a short list of clients is the beginning of the whole list", async () => {
  const { finder, addDevice, publish, note } = stage();
  const random = seededRandom(1);
  for (let nth = 0; nth < 200; nth += 1) {
    const id = random.tag(6);
    if (nth % 5 === 0) note(id, "disconnected");
    else addDevice(id);
    if (nth % 67 === 1) publish(`cmd/${id}/set`);
    if (nth % 45 === 0) note(id, "connect_refused");
  }
  for (const sort of ORDERS)
    for (const state of [undefined, "away", "left", "refused"] as const)
      for (const text of ["", "a"]) {
        const list = async (limit: number) =>
          (await finder.search({ sort, state, text, limit }, () => true)).clients;
        expect(await list(10)).toEqual((await list(1_000)).slice(0, 10));
      }
});

it("a list of clients counts only the sessions with new messages, and builds rows for few of the others", async () => {
  const callsAmong = async (devices: number) => {
    const { finder, calls, addDevice, publish } = stage();
    for (let nth = 0; nth < devices; nth += 1) addDevice(String(10_000 + nth));
    const list = () => finder.search({ sort: "lag", text: "", limit: 10 }, () => true);
    publish("other");
    await list();
    publish("cmd/10077/set");
    Object.assign(calls, { selection: 0, dateOf: 0, sessionOf: 0 });
    expect((await list()).clients.slice(0, 2)).toMatchObject([
      { id: "10077", lag: 1 },
      { id: "10000", lag: 0 },
    ]);
    return calls;
  };
  const few = await callsAmong(100);
  expect(few.selection).toBe(1);
  expect(await callsAmong(1_000)).toEqual(few);
});
